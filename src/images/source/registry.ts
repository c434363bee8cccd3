/** Pulls images from a registry, according to the OCI distribution specification. */
import { createHash } from "node:crypto";
import { AppError, isAppError } from "../../domain/index.ts";
import type { Platform } from "../../domain/index.ts";
import { Authorizer } from "./auth.ts";
import {
  computeDigest,
  isDigest,
  verifyBytes,
  wrongDigest,
  wrongSize,
} from "../../formats/oci/digest.ts";
import type { ExpectedContent } from "../../formats/oci/digest.ts";
import { HttpClient, networkFailure, unavailable } from "./http.ts";
import type { HttpResponse, HttpOptions } from "./http.ts";
import type { Document } from "./image.ts";
import { checkSize, readImage } from "./image.ts";
import type { ImageContent } from "./image.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import type { LoginSearch } from "./login.ts";
import type { ManifestCache } from "./manifest-cache.ts";
import { ACCEPTED_MANIFESTS, INDEX_TYPE } from "./manifest.ts";
import type { Descriptor } from "./manifest.ts";
import type { PullLimits } from "./rate-limits.ts";
import { apiHost } from "../../formats/oci/reference.ts";
import type { RegistryReference } from "../../formats/oci/reference.ts";
import { Backoff, retrying, TransientFailure } from "./retry.ts";
import type { RetryPorts } from "./retry.ts";
import { readLimited, statusFailure } from "./status.ts";

export interface RegistryInput {
  readonly reference: RegistryReference;
  readonly findLogin: () => Promise<LoginSearch>;
  readonly http: HttpOptions;
  readonly ports: RetryPorts;
  readonly manifests: ManifestCache;
  readonly fetchManifest?: ((key: string) => Promise<Document | undefined>) | undefined;
  /** Absent for a mirror, which is left for the next server instead. */
  readonly limits: PullLimits | undefined;
  /** Ends all requests when the job ends. */
  readonly signal: AbortSignal;
}

interface RequestOptions {
  readonly signal?: AbortSignal;
  readonly method?: "GET" | "HEAD";
  readonly headFactor?: number;
}

const LOOPBACK = /^(?:localhost|127\.\d{1,3}\.\d{1,3}\.\d{1,3}|\[::1\])(?::\d+)?$/;

/** Accesses one repository of one registry during one pull. */
export class RegistrySession {
  readonly #input: RegistryInput;
  readonly #client: HttpClient;
  readonly #authorizer: Authorizer;
  #base: Promise<URL> | undefined;

  constructor(input: RegistryInput) {
    this.#input = input;
    this.#client = new HttpClient(input.http);
    this.#authorizer = new Authorizer({
      client: this.#client,
      clock: input.ports.clock,
      findLogin: input.findLogin,
      repository: input.reference.repository,
      signal: input.signal,
    });
  }

  /**
   * @param version digest to read instead of what the reference names
   * @throws AppError image_not_found, image_platform_missing, image_refused,
   *   image_digest_mismatch, registry_unauthorized, registry_unavailable
   */
  async readImage(platform: Platform, version?: string): Promise<ImageContent> {
    const { digest, tag } = this.#input.reference;
    const first = await this.#manifest(version ?? digest ?? tag ?? "latest");
    return await readImage(
      first,
      {
        readManifest: async ({ digest: child }) => await this.#manifest(child),
        readConfig: async (descriptor) => await this.#small(descriptor),
      },
      platform,
    );
  }

  /** Reads the manifest or index of that tag or digest, or returns undefined if there is none. */
  async findManifest(version: string): Promise<Uint8Array | undefined> {
    return (await unlessMissing(this.#manifest(version)))?.bytes;
  }

  /** Reads the index of what refers to a digest, or undefined if the registry has none. */
  async findReferrers(digest: string): Promise<Uint8Array | undefined> {
    return await unlessMissing(this.#document(`referrers/${digest}`, { accept: INDEX_TYPE }));
  }

  /** Reads a small blob, and checks it. */
  async readBlob(descriptor: Descriptor): Promise<Uint8Array> {
    checkSize(descriptor);
    const bytes = await this.#small(descriptor);
    verifyBytes(bytes, { digest: descriptor.digest, sizeBytes: descriptor.size });
    return bytes;
  }

  /** @throws AppError image_not_found, registry_unauthorized, registry_unavailable */
  async checkPresence(kind: "manifests" | "blobs", digest: string): Promise<void> {
    const path = `${kind}/${digest}`;
    const headers = { accept: kind === "manifests" ? ACCEPTED_MANIFESTS : "*/*" };
    const response = await this.#request(path, headers, { method: "HEAD" }).catch(
      (error: unknown) => {
        // Amazon's public registry refuses each HEAD of a blob. No registry counts a blob as a pull.
        if (kind === "manifests" || isAppError(error, "image_not_found")) throw error;
        return this.#request(path, { ...headers, range: "bytes=0-0" }, {});
      },
    );
    await response.discard();
  }

  /** For a session with a blank repository. @throws AppError registry_unauthorized, registry_unavailable */
  async checkLogin(): Promise<void> {
    const { signal, reference } = this.#input;
    const response = await unlessMissing(
      this.#retried((headFactor) => this.#send("", {}, { signal, method: "GET", headFactor })),
    );
    if (response === undefined) throw unavailable(reference.host, "the server has no registry API");
    await response.discard();
  }

  async close(): Promise<void> {
    await this.#client.close();
  }

  async #manifest(version: string): Promise<Document> {
    const { manifests, reference } = this.#input;
    const toKey = (name: string) => `${reference.host}/${reference.repository} ${name}`;
    const known =
      manifests.get(toKey(version)) ?? (await this.#fetchKnown(toKey(version), version));
    const isCurrent = known !== undefined && (await this.#isCurrent(version, known));
    const document = isCurrent ? known : await this.#downloadManifest(version);
    for (const name of [version, computeDigest(document.bytes)])
      manifests.set(toKey(name), document);
    return document;
  }

  /** Only a digest shows whether another node's copy is the right manifest. */
  async #fetchKnown(key: string, version: string): Promise<Document | undefined> {
    const document = isDigest(version) ? await this.#input.fetchManifest?.(key) : undefined;
    return document && computeDigest(document.bytes) === version ? document : undefined;
  }

  /** A digest is checked too, because this pull's login may have no access to the repository. */
  async #isCurrent(version: string, known: Document): Promise<boolean> {
    const { signal } = this.#input;
    const headers = { accept: ACCEPTED_MANIFESTS };
    try {
      const response = await this.#request(`manifests/${version}`, headers, {
        signal,
        method: "HEAD",
      });
      await response.discard();
      const announced = announcedDigest(response.header("docker-content-digest"));
      return (announced ?? version) === computeDigest(known.bytes);
    } catch {
      // Some registries refuse HEAD. The download reports every other failure.
      return false;
    }
  }

  async #downloadManifest(version: string): Promise<Document> {
    const headers = { accept: ACCEPTED_MANIFESTS };
    return await this.#retried(async (headFactor) => {
      const response = await this.#request(`manifests/${version}`, headers, { headFactor });
      const bytes = await this.#body(response);
      if (isDigest(version)) checkDigest(version, bytes);
      const announced = announcedDigest(response.header("docker-content-digest"));
      if (announced !== undefined) checkDigest(announced, bytes);
      return { bytes, mediaType: response.header("content-type") ?? "" };
    });
  }

  async #small({ digest }: Descriptor): Promise<Uint8Array> {
    return await this.#document(`blobs/${digest}`, {});
  }

  async #document(path: string, headers: Readonly<Record<string, string>>): Promise<Uint8Array> {
    return await this.#retried(async (headFactor) =>
      this.#body(await this.#request(path, headers, { headFactor })),
    );
  }

  async #body(response: HttpResponse): Promise<Uint8Array> {
    try {
      return await readLimited(response, SOURCE_LIMITS.documentBytes);
    } catch (error) {
      throw networkFailure(error, response.url.host, this.#input.signal);
    }
  }

  async #retried<T>(work: (headFactor: number) => Promise<T>): Promise<T> {
    return await retrying(this.#input.ports, this.#input.signal, work);
  }

  /** Waits while the registry or its token server responds with 429. @throws as `#send` */
  async #request(
    path: string,
    headers: Readonly<Record<string, string>>,
    { signal = this.#input.signal, method = "GET", headFactor = 1 }: RequestOptions,
  ): Promise<HttpResponse> {
    const fullPath = `${this.#input.reference.repository}/${path}`;
    const send = () => this.#send(fullPath, headers, { signal, method, headFactor });
    const resource = path.startsWith("blobs/") ? "blobs" : "manifests";
    const isCounted = method === "GET";
    return await (this.#input.limits?.send({ resource, isCounted, signal, send }) ?? send());
  }

  /**
   * Sends one request with the required authorisation. @throws for any status except 200 and 206
   */
  async #send(
    path: string,
    headers: Readonly<Record<string, string>>,
    options: Required<RequestOptions>,
  ): Promise<HttpResponse> {
    const { ports } = this.#input;
    this.#base ??= this.#findBase();
    const base = await this.#base.catch((error: unknown) => {
      this.#base = undefined;
      throw error;
    });
    const url = new URL(`/v2/${path}`, base);
    for (let round = 0; ; round += 1) {
      const authorization = await this.#authorizer.header();
      const response = await this.#client.get({ url, headers, authorization, ...options });
      const { status } = response;
      if (status === 200 || status === 206) return response;
      await response.discard();
      const isOurs = response.url.origin === base.origin;
      if (!isOurs || ![401, 403, 404].includes(status)) throw statusFailure(response, ports.clock);
      const demand = await this.#demand(response, authorization, base);
      if (demand === undefined || round === SOURCE_LIMITS.authRounds - 1) {
        if (status === 404) throw statusFailure(response, ports.clock);
        throw await this.#authorizer.unauthorizedError(response);
      }
      await this.#authorizer.renew(demand, authorization);
    }
  }

  /**
   * Returns the response that says how to log in. Some registries hide what needs a login behind
   * 403 or 404, and say it only at `/v2/`, which docker requests first.
   */
  async #demand(
    response: HttpResponse,
    authorization: string | undefined,
    base: URL,
  ): Promise<HttpResponse | undefined> {
    const says = (response: HttpResponse) =>
      response.status === 401 && response.headers("www-authenticate").length > 0;
    if (says(response)) return response;
    if (authorization !== undefined) return undefined;
    const { signal } = this.#input;
    const first = await this.#client.get({ url: new URL("/v2/", base), signal });
    await first.discard();
    if (first.status === 429) throw statusFailure(first, this.#input.ports.clock);
    return says(first) ? first : undefined;
  }

  /**
   * Determines the protocol: https, unless the reference says http. Registries on this host and
   * insecure ones are tried with https first, and with http if they don't support TLS.
   */
  async #findBase(): Promise<URL> {
    const { reference, signal } = this.#input;
    const host = apiHost(reference);
    if (reference.scheme === "http") return new URL(`http://${host}`);
    const secure = new URL(`https://${host}`);
    const mayBePlain = LOOPBACK.test(host) || this.#client.isInsecure(host);
    if (reference.scheme === "https" || !mayBePlain) return secure;
    const plain = new URL(`http://${host}`);
    try {
      await (await this.#client.get({ url: new URL("/v2/", secure), signal })).discard();
      return secure;
    } catch (error) {
      if (!(error instanceof TransientFailure)) throw error;
    }
    await (await this.#client.get({ url: new URL("/v2/", plain), signal })).discard();
    return plain;
  }

  /** Downloads a blob from `offset` on. Continues interrupted downloads. */
  async *openBlob(
    expected: ExpectedContent,
    offset: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void> {
    const { ports, limits } = this.#input;
    const { layer, mirroredLayer } = SOURCE_LIMITS.lateHeads;
    const backoff = new Backoff(ports, limits === undefined ? mirroredLayer : layer);
    const position = { offset, mayUseRange: true };
    for (;;) {
      const before = position.offset;
      try {
        yield* this.#download(expected, position, { signal, headFactor: backoff.headFactor });
        return;
      } catch (error) {
        if (position.offset - before >= SOURCE_LIMITS.progressBytes) backoff.reset();
        await backoff.wait(error, signal);
      }
    }
  }

  /** Downloads from `position` on, and advances it with every byte. */
  async *#download(
    expected: ExpectedContent,
    position: { offset: number; mayUseRange: boolean },
    options: RequestOptions & { signal: AbortSignal },
  ): AsyncGenerator<Uint8Array, void> {
    const usesRange = position.offset > 0 && position.mayUseRange;
    const headers: Record<string, string> = usesRange
      ? { range: `bytes=${position.offset}-${expected.sizeBytes - 1}` }
      : {};
    const response = await this.#requestBlob(expected, headers, position, options);
    const { host } = response.url;
    // A server may ignore the range and send everything. The known part is then skipped.
    let toSkip = response.status === 206 ? 0 : position.offset;
    try {
      for await (const bytes of response.body) {
        const rest = toSkip === 0 ? bytes : bytes.subarray(Math.min(toSkip, bytes.length));
        toSkip -= bytes.length - rest.length;
        if (rest.length === 0) continue;
        position.offset += rest.length;
        yield rest;
      }
    } catch (error) {
      throw networkFailure(error, host, options.signal);
    }
    if (position.offset >= expected.sizeBytes) return;
    throw new TransientFailure(wrongSize(expected, position.offset));
  }

  async #requestBlob(
    expected: ExpectedContent,
    headers: Readonly<Record<string, string>>,
    position: { offset: number; mayUseRange: boolean },
    options: RequestOptions,
  ): Promise<HttpResponse> {
    let response: HttpResponse;
    try {
      response = await this.#request(`blobs/${expected.digest}`, headers, options);
    } catch (error) {
      // For errors such as 416, the next attempt requests everything.
      const status = error instanceof AppError ? error.meta["status"] : undefined;
      if (status !== 416 || !("range" in headers)) throw error;
      position.mayUseRange = false;
      throw new TransientFailure(unavailable("", "refused the range", { cause: error }));
    }
    try {
      checkLength(response, expected, position.offset);
      return response;
    } catch (error) {
      await response.discard();
      if (response.status === 206) position.mayUseRange = false;
      throw error;
    }
  }
}

/**
 * @throws AppError image_digest_mismatch for an impossible length; TransientFailure for a wrong
 * range
 */
function checkLength(response: HttpResponse, expected: ExpectedContent, offset: number): void {
  if (response.status === 200) {
    const length = response.header("content-length");
    if (length !== undefined && Number(length) !== expected.sizeBytes) {
      throw wrongSize(expected, Number(length));
    }
    return;
  }
  const range = /^bytes (\d+)-(\d+)\/(\d+|\*)$/.exec(response.header("content-range") ?? "");
  const [, start, , total] = range ?? [];
  if (total !== undefined && total !== "*" && Number(total) !== expected.sizeBytes) {
    throw wrongSize(expected, Number(total));
  }
  if (start === undefined || Number(start) !== offset) {
    throw new TransientFailure(
      unavailable(response.url.host, "returned another range", { status: 206 }),
    );
  }
}

const unlessMissing = <T>(work: Promise<T>): Promise<T | undefined> =>
  work.catch((error: unknown) => {
    if (isAppError(error, "image_not_found")) return undefined;
    throw error;
  });

/** Some registries and proxies quote the digest, leave it blank, or write it in capitals. */
const announcedDigest = (header: string | undefined): string | undefined =>
  /^[\s"']*(sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})[\s"']*$/i
    .exec(header ?? "")?.[1]
    ?.toLowerCase();

/** @throws AppError image_digest_mismatch */
function checkDigest(expected: string, bytes: Uint8Array): void {
  const isLong = /^sha512:[0-9a-f]{128}$/.test(expected);
  const actual = isLong
    ? `sha512:${createHash("sha512").update(bytes).digest("hex")}`
    : computeDigest(bytes);
  if (actual !== expected) throw wrongDigest(expected.slice(0, 140), actual);
}
