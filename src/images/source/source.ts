/** Opens images from all supported sources, as far as the node's policy allows. */
import { realpath } from "node:fs/promises";
import { resolve as resolvePath } from "node:path";
import { Readable } from "node:stream";
import {
  AppError,
  BUILTIN_IMAGE,
  assertImageAllowed,
  assertRegistryAllowed,
  invalidField,
  isAppError,
  isBelowAny,
  keyRuleFor,
} from "../../domain/index.ts";
import type {
  Clock,
  ImagePolicy,
  ImageSource,
  LayerDescriptor,
  Log,
  Platform,
  ProjectReach,
  Random,
  RegistryMirror,
  ResolvedImage,
} from "../../domain/index.ts";
import { openArchive, type ArchiveFiles } from "../../formats/oci/archive.ts";
import { sniffCompression } from "../../formats/compression/compression.ts";
import { makeBuiltinImage } from "./builtin.ts";
import { findLogin } from "./credentials.ts";
import type { LoginPaths } from "./credentials.ts";
import { limitStream } from "../../formats/oci/digest.ts";
import { openDockerLayer, readDockerArchive } from "./docker-archive.ts";
import { FolderFiles } from "../../formats/oci/file-set.ts";
import type { FileSet } from "../../formats/oci/file-set.ts";
import type { RequestGuard, RequestLimits } from "./http.ts";
import type { HttpTimeouts } from "./transport.ts";
import type { ImageContent } from "./image.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { findLocal } from "./local-path.ts";
import { toLogin } from "./login.ts";
import { ManifestCache } from "./manifest-cache.ts";
import { MirroredRegistry } from "./mirrors.ts";
import { openLayoutLayer, readLayout } from "./oci-layout.ts";
import { LayerPrefetch, parsePrefetch, openScratch } from "./prefetch.ts";
import type { OpenOptions } from "./prefetch.ts";
import { normalizedReference, parseReference } from "../../formats/oci/reference.ts";
import type { LocalReference, RegistryReference } from "../../formats/oci/reference.ts";
import type { Proxies } from "../../system/outgoing/proxies.ts";
import { RateLimits, type PullLimits } from "./rate-limits.ts";
import { RegistrySession } from "./registry.ts";
import { assertSigned } from "./signatures.ts";
import { withLocationInMessage } from "../../formats/image-error.ts";
import { TrustStore } from "./trust.ts";
import type { TrustPaths } from "./trust.ts";

export interface SourceOptions {
  /** Number of layers to download in advance, as configured, possibly as text. Default 6. */
  readonly prefetchLayers?: number | string | undefined;
  /** Search paths for certificates, besides those of Node.js. */
  readonly trust?: TrustPaths | undefined;
  /**
   * `host[:port]` of registries whose certificates are not checked, and which may use plain HTTP.
   */
  readonly insecureRegistries?: readonly string[] | undefined;
  readonly mirrors?: readonly RegistryMirror[] | undefined;
  /** Search paths for saved logins. */
  readonly logins?: LoginPaths | undefined;
  readonly timeouts?: Partial<HttpTimeouts> | undefined;
  readonly proxies?: Proxies | undefined;
  /** Needed wherever a pull has `reach` or `rules`. */
  readonly createGuard?: ((limits: RequestLimits) => RequestGuard) | undefined;
  /** Absent: every image may be used. */
  readonly policy?: ImagePolicy | undefined;
  /** Returns the static busybox of which the built-in image is made. */
  readonly readBusybox?: ((architecture: string) => Promise<Buffer>) | undefined;
}

interface SourceInput {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly options?: SourceOptions;
  /** Returns the path of an archive that a reference names as `docker-archive:@SHA256`. */
  readonly locateUpload?: (hash: string, project: string | undefined) => Promise<string>;
}

type ResolveOptions = Parameters<ImageSource["resolve"]>[1];
type AccessOptions = Omit<ResolveOptions, "platform" | "scratchDir">;

/**
 * Creates the source. The `signal` that is passed to `resolve` also ends later downloads of the
 * resolved image, because it belongs to the job.
 */
export function createImageSource(input: SourceInput): ImageSource {
  const { trust } = input.options ?? {};
  const store = trust && new TrustStore(trust, input.log);
  const rateLimits = new RateLimits(input);
  const deps = { ...input, trust: store, manifests: new ManifestCache(), rateLimits };
  return {
    findManifest: (key) => deps.manifests.get(key),
    checkPresence: (text, options) => checkPresence(deps, text, options),
    checkLogin: (server, options) => checkLogin(deps, server, options),
    async resolve(text: string, options: ResolveOptions): Promise<ResolvedImage> {
      const reference = parseReference(text);
      options.signal?.throwIfAborted();
      try {
        if (reference.kind === "registry") return await resolveRemote(deps, reference, options);
        if (reference.kind === "builtin") return await resolveBuiltin(input, options.platform);
        if (input.locateUpload !== undefined && /^@[0-9a-f]{64}$/.test(reference.path)) {
          const path = await input.locateUpload(reference.path.slice(1), options.reach?.name);
          const image = await resolveLocal(
            await allowedLocal(input, { ...reference, path }),
            options,
          );
          return { ...image, reference: normalizedReference(reference) };
        }
        if (options.reach !== undefined) await assertProjectPath(options.reach, reference);
        return await resolveLocal(await allowedLocal(input, reference), options);
      } catch (error) {
        throw withLocationInMessage(error, { reference: normalizedReference(reference) });
      }
    },
  };
}

/**
 * Checks the path as it is written first, so that the error is the same whether or not it exists.
 * @throws AppError image_not_allowed
 */
async function assertProjectPath(reach: ProjectReach, reference: LocalReference): Promise<void> {
  const folders = (reach.image_paths ?? []).map((folder) => resolvePath(folder));
  if (isBelowAny(resolvePath(reference.path), folders)) {
    const real = (path: string) => realpath(path).catch(() => resolvePath(path));
    const { path } = await findLocal(reference);
    if (isBelowAny(await real(path), await Promise.all(folders.map(real)))) return;
  }
  const command = `project update ${reach.name} --allow-image-path FOLDER`;
  const why = `only an operator can let a project read images from a node's disk: ${command}`;
  throw new AppError("image_not_allowed", why);
}

/** Checks the path with all symlinks resolved, so that no link leads out of an allowed folder. */
async function allowedLocal(
  { options }: SourceInput,
  reference: LocalReference,
): Promise<LocalReference> {
  const found = await findLocal(reference);
  if (options?.policy === undefined) return found;
  const path = await realpath(found.path).catch(() => resolvePath(found.path));
  assertImageAllowed(options.policy, { kind: found.kind, path }, normalizedReference(found));
  return { ...found, path };
}

/**
 * Checks what the node's policy says about a reference, before anything is read.
 * @throws AppError invalid_image_reference, image_not_allowed, image_digest_required
 */
export function checkReference(text: string, policy: ImagePolicy | undefined): void {
  const reference = parseReference(text);
  if (policy === undefined) return;
  const image = reference.kind === "registry" ? reference : { kind: reference.kind };
  assertImageAllowed(policy, image, normalizedReference(reference));
}

/** @throws AppError image_unsigned, image_signature_invalid */
async function checkSignature(
  session: RegistrySession,
  reference: RegistryReference,
  content: ImageContent,
  { policy, platform, listedBy }: Pick<ResolveOptions, "platform" | "listedBy"> & SourceOptions,
): Promise<void> {
  const rule = policy && keyRuleFor(policy, reference);
  if (rule === undefined) return;
  const digests = [...(content.documents ?? [content.digest])];
  if (listedBy !== undefined && !digests.includes(listedBy)) {
    const listed = await session.readImage(platform, listedBy).catch((error: unknown) => {
      if (isAppError(error, "image_not_found")) return undefined;
      throw error;
    });
    if (listed?.digest === content.digest) digests.push(...(listed.documents ?? []));
  }
  await assertSigned(session, rule, [...new Set(digests)], normalizedReference(reference));
}

/** What all pulls of one source share. */
interface RemoteDeps extends SourceInput {
  readonly trust: TrustStore | undefined;
  readonly manifests: ManifestCache;
  readonly rateLimits: RateLimits;
}

async function openSession(
  { clock, random, log, options = {}, trust, manifests }: RemoteDeps,
  reference: RegistryReference,
  {
    reach,
    rules,
    signal,
    limits,
    ...given
  }: AccessOptions & { signal: AbortSignal; limits?: PullLimits },
  isMirror: boolean,
): Promise<RegistrySession> {
  // Saved logins and client certificates are the operator's, and may open private repositories.
  const mayLogIn = reach === undefined || reach.registry_logins?.includes(reference.host) === true;
  // The proxy itself may speak TLS.
  const isPlain = reference.scheme === "http" && options.proxies === undefined;
  const secureContext = isPlain ? undefined : await trust?.contextFor(reference.host, mayLogIn);
  const paths = (mayLogIn ? options.logins : undefined) ?? { files: [] };
  // The request's login is meant for the registry alone.
  const credentials = isMirror ? undefined : given.credentials;
  const origin = reference.repository === "" ? "that was given" : "given for this pull";
  return new RegistrySession({
    reference,
    findLogin: async () =>
      credentials === undefined
        ? await findLogin({ reference, paths, log, signal })
        : { login: toLogin({ ...credentials, origin }), problems: [] },
    ports: { clock, random, ...(isMirror && { attempts: SOURCE_LIMITS.mirrorAttempts }) },
    http: {
      secureContext,
      insecureHosts: options.insecureRegistries ?? [],
      timeouts: options.timeouts,
      proxies: options.proxies,
      guard: options.createGuard?.({ reach, rules, mirror: isMirror ? reference.host : undefined }),
    },
    manifests,
    fetchManifest: given.fetchManifest,
    limits: isMirror ? undefined : limits,
    signal,
  });
}

/** Returns a reference with a blank repository. @throws AppError invalid_request */
function parseServer(server: string): RegistryReference {
  const [origin = ""] = /^(?:https?:\/\/)?[^/]*/.exec(server.trim()) ?? [];
  try {
    const reference = parseReference(`${origin}/any/image`);
    // A name that is no host would become a user of Docker Hub, which must not get the password.
    if (reference.kind === "registry" && reference.repository === "any/image")
      return { ...reference, repository: "" };
  } catch (error) {
    if (!isAppError(error, "invalid_image_reference")) throw error;
  }
  throw invalidField("/registry", "must be a host, such as registry.example.com or localhost:5000");
}

async function checkLogin(
  deps: RemoteDeps,
  server: string,
  request: AccessOptions & { signal: AbortSignal },
): Promise<void> {
  const reference = parseServer(server);
  assertRegistryAllowed(deps.options?.policy, reference.host);
  const session = await openSession(deps, reference, request, false);
  await session.checkLogin().finally(() => session.close());
}

/** @throws AppError image_not_allowed, image_digest_required */
function openRegistry(deps: RemoteDeps, reference: RegistryReference, request: AccessOptions) {
  const { log, options: { policy, mirrors = [] } = {} } = deps;
  if (policy !== undefined) assertImageAllowed(policy, reference, normalizedReference(reference));
  const stop = linkedAbort(request.signal);
  const { signal } = stop;
  const limits = deps.rateLimits.open({
    registry: reference.host,
    account: JSON.stringify([request.reach?.name, request.credentials?.username]),
    maxWaitMs: request.maxWaitMs ?? SOURCE_LIMITS.rateWaitMs,
    onWait: request.onWait,
  });
  const registry = new MirroredRegistry({
    reference,
    mirrors,
    open: (server, isMirror) => openSession(deps, server, { ...request, signal, limits }, isMirror),
    signal,
    log,
  });
  /** Ends the requests. The caller then closes the registry. */
  const abort = () => {
    stop.end();
    limits.close();
  };
  return { registry, signal, abort };
}

async function checkPresence(
  deps: RemoteDeps,
  text: string,
  { layers = [], ...request }: AccessOptions & { readonly layers?: readonly string[] | undefined },
) {
  const reference = parseReference(text);
  if (reference.kind !== "registry" || reference.digest === undefined)
    throw new AppError("image_not_found", `${text} names no digest in a registry`);
  const { digest } = reference;
  const { registry, abort } = openRegistry(deps, reference, { ...request, maxWaitMs: 0 });
  try {
    await registry.read((session) => session.checkPresence("manifests", digest));
    for (const layer of new Set(layers))
      await registry.read((session) => session.checkPresence("blobs", layer));
    const { policy } = deps.options ?? {};
    return { needsSignature: policy !== undefined && keyRuleFor(policy, reference) !== undefined };
  } finally {
    abort();
    await registry.close();
  }
}

async function resolveRemote(
  deps: RemoteDeps,
  reference: RegistryReference,
  request: ResolveOptions,
): Promise<ResolvedImage> {
  const { options = {} } = deps;
  const { platform, scratchDir, listedBy } = request;
  const { policy } = options;
  const { registry, signal, abort } = openRegistry(deps, reference, request);
  let content: ImageContent;
  try {
    content = await registry.read(async (session) => {
      const image = await session.readImage(platform, reference.digest ?? request.digest);
      await checkSignature(session, reference, image, { policy, platform, listedBy });
      return image;
    });
  } catch (error) {
    abort();
    await registry.close();
    throw error;
  }
  const layers = content.layers.map((layer) => ({ ...layer }));
  const createPrefetch = () =>
    new LayerPrefetch({
      layers: layers.length,
      limit: parsePrefetch(options.prefetchLayers),
      scratchDir,
      download(index, ending) {
        const layer = at(layers, index);
        const blob = registry.openBlob(layer, AbortSignal.any([ending, signal]));
        return correcting(layer, limitStream(blob, layer));
      },
    });
  let prefetch = createPrefetch();
  const [named = content.digest] = content.documents ?? [];
  return {
    digest: content.digest,
    config: content.config,
    ...(named === content.digest ? {} : { indexDigest: named }),
    reference: normalizedReference(reference),
    layers,
    openLayer: (index, opened) => (at(layers, index), prefetch.open(index, opened)),
    rejectLayer: async (index, error) => {
      const mirror = registry.rejectBlob(at(layers, index).digest, error);
      if (mirror === undefined) return undefined;
      await prefetch.close();
      prefetch = createPrefetch();
      return mirror;
    },
    close: async () => {
      abort();
      await prefetch.close();
      await registry.close();
    },
  };
}

/** Projects need no permission for this image, because every guest already has its busybox. */
async function resolveBuiltin(
  { options }: SourceInput,
  platform: Platform,
): Promise<ResolvedImage> {
  checkReference(BUILTIN_IMAGE, options?.policy);
  const busybox = await options?.readBusybox?.(platform.architecture);
  if (busybox === undefined) throw new AppError("image_not_found", "there is no built-in image");
  const { layer, ...image } = await makeBuiltinImage(busybox, platform);
  // A reader may pass its buffers on to another thread, so each reader gets a copy.
  const open = () => Readable.from([Buffer.from(layer)]);
  return localImage(undefined, image, BUILTIN_IMAGE, open);
}

async function resolveLocal(
  reference: LocalReference,
  { platform, scratchDir, signal }: ResolveOptions,
): Promise<ResolvedImage> {
  const { kind, path, select } = reference;
  const displayName = normalizedReference(reference);
  if (kind === "oci") {
    return await layoutImage(new FolderFiles(path), displayName, select, platform);
  }
  const archive = await openArchive(path, () => openScratch(scratchDir, "archive.part"), signal);
  // Docker and podman write both kinds of archive, and docker 25 writes archives that are both at
  // once.
  const isDocker =
    kind === "docker-archive"
      ? archive.has("manifest.json") || !archive.has("index.json")
      : archive.has("manifest.json") && !archive.has("index.json");
  const read = isDocker ? dockerImage : layoutImage;
  return await read(archive, displayName, select, platform);
}

async function dockerImage(
  files: ArchiveFiles,
  displayName: string,
  tag: string | undefined,
  platform: Platform,
): Promise<ResolvedImage> {
  const image = await closingOnError(
    files,
    async () => await readDockerArchive(files, tag, platform),
  );
  const open = (index: number, ending?: AbortSignal) =>
    openDockerLayer(at(image.files, index), at(image.layers, index), ending);
  return localImage(files, image, displayName, open);
}

async function layoutImage(
  files: FileSet,
  displayName: string,
  tag: string | undefined,
  platform: Platform,
): Promise<ResolvedImage> {
  const image = await closingOnError(files, async () => await readLayout(files, tag, platform));
  const open = (index: number, ending?: AbortSignal) =>
    openLayoutLayer(files, at(image.layers, index), ending);
  return localImage(files, image, displayName, open);
}

function localImage(
  files: FileSet | undefined,
  { digest, config, layers }: ImageContent,
  reference: string,
  open: (index: number, signal?: AbortSignal) => AsyncIterable<Uint8Array>,
): ResolvedImage {
  let closed: Promise<void> | undefined;
  return {
    digest,
    reference,
    config,
    layers,
    openLayer: (index, options) => counting(open(index, options?.signal), options),
    close: async () => {
      closed ??= files?.close();
      await closed;
    },
  };
}

async function* counting(
  source: AsyncIterable<Uint8Array>,
  options: OpenOptions | undefined,
): AsyncGenerator<Uint8Array, void> {
  for await (const bytes of source) {
    options?.onBytes?.(bytes.length);
    yield bytes;
  }
}

/** Corrects the layer's declared compression from its first bytes, before anybody reads it. */
async function* correcting(
  layer: { compression: LayerDescriptor["compression"] },
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  let isFirst = true;
  for await (const bytes of source) {
    if (isFirst) layer.compression = sniffCompression(bytes) ?? layer.compression;
    isFirst = false;
    yield bytes;
  }
}

async function closingOnError<T>(files: FileSet, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    await files.close();
    throw error;
  }
}

function at<T>(items: readonly T[], index: number): T {
  const item = items[index];
  if (item === undefined) throw new RangeError(`the image has no layer ${index}`);
  return item;
}

/** Creates an abort signal that also follows another one until `end` is called. */
function linkedAbort(other: AbortSignal | undefined): { signal: AbortSignal; end: () => void } {
  const own = new AbortController();
  const follow = () => own.abort(other?.reason);
  if (other?.aborted) follow();
  other?.addEventListener("abort", follow, { once: true });
  return {
    signal: own.signal,
    end: () => {
      other?.removeEventListener("abort", follow);
      own.abort(new Error("the image was closed"));
    },
  };
}
