/** Gets a converted image again from where it came, by the digest in its artifact's record. */
import {
  TEMPLATES_BY_ARTIFACT,
  ANNOTATIONS,
  AppError,
  FairSlots,
  imageInfo,
  isRegistryImage,
  type ArtifactRecord,
  type CreateFromImageRequest,
  type ImageSource,
  type ResolvedImage,
  type TemplateRecord,
  withTimeLimit,
  type TimeLimit,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";
import { findReach } from "../records/project-reach.ts";
import type { Artifacts, InjectionPlan } from "./artifacts.ts";
import type { Provenances } from "./provenance.ts";

export interface ImageOriginDeps extends NodeDeps<"records" | "random" | "log" | "clock"> {
  readonly source: ImageSource;
  readonly artifacts: Pick<Artifacts, "resolveSpec" | "convertAgain">;
  readonly provenances: Pick<Provenances, "getStatus">;
  readonly concurrency: number;
  readonly scratchDir: (name: string) => Promise<string>;
  readonly dropScratch: (name: string) => Promise<void>;
  readonly planInjection: (request: CreateFromImageRequest) => Promise<InjectionPlan>;
  /** Repeats work that was refused for lack of space, while space may still become free. */
  readonly withRoom: (work: () => Promise<void>, signal: AbortSignal) => Promise<void>;
}

interface Origin {
  readonly request: CreateFromImageRequest;
  readonly injection: InjectionPlan;
  readonly project: string | undefined;
  /** The index whose signature counts for the image. */
  readonly listedBy: string | undefined;
}

/** The build keys of commits and of steps have a prefix. */
export const isConverted = ({ build_key }: ArtifactRecord): boolean =>
  /^[0-9a-f]{64}$/.test(build_key);

/** Returns a request that gives the artifact's bytes, though not its id. */
export function toSourceRequest(
  artifact: ArtifactRecord,
  template: TemplateRecord | undefined,
): CreateFromImageRequest {
  const { source_image_ref: image, source_image_digest: digest } = artifact;
  const injected = template?.request.annotations?.[ANNOTATIONS.injectEnvd] ?? "";
  return {
    source_image_ref: isRegistryImage(image) ? imageInfo(image, digest) : image,
    writable_layer_size: artifact.writable_layer_size,
    with_cube_ca: artifact.cube_egress_ca_fingerprint !== "",
    container_overrides: { annotations: { [ANNOTATIONS.injectEnvd]: injected } },
  };
}

export class ImageOrigins {
  readonly #deps: ImageOriginDeps;
  readonly #pulls: FairSlots;

  constructor(deps: ImageOriginDeps) {
    this.#deps = deps;
    this.#pulls = new FairSlots(deps.concurrency);
  }

  /**
   * Checks that `pull` would work with this node's saved logins. Downloads no layer.
   * @throws AppError as `pull`
   */
  check(artifact: ArtifactRecord, limit: Omit<TimeLimit, "clock">): Promise<void> {
    const { clock } = this.#deps;
    const toError = () => new AppError("registry_unavailable", "its registry responds too slowly");
    return withTimeLimit((signal) => this.#check(artifact, signal), { ...limit, clock, toError });
  }

  async #check(artifact: ArtifactRecord, signal: AbortSignal): Promise<void> {
    const { source, records } = this.#deps;
    const origin = await this.#find(artifact);
    const { source_image_ref: reference } = origin.request;
    const check = (layers: readonly string[] | undefined) => {
      if (source.checkPresence === undefined) throw noSource("the image is not in a registry");
      return source.checkPresence(reference, { layers, signal, reach: findReach(records, origin) });
    };
    const { source_layers: known } = artifact;
    const { needsSignature } = await check(known);
    if (known !== undefined && !needsSignature) return;
    // This downloads the manifest, which Docker Hub counts as a pull.
    await this.#withImage(artifact, origin, { signal, maxWaitMs: 0 }, async ({ layers }) => {
      if (known === undefined) await check(layers.map(({ digest }) => digest));
    });
  }

  /**
   * Makes this node hold the artifact intact. Layers whose chunks are here are not downloaded.
   * @throws AppError artifact_source_missing; errors of the source and of the conversion
   */
  async pull(artifact: ArtifactRecord, signal: AbortSignal): Promise<void> {
    const { artifacts, withRoom, log } = this.#deps;
    const origin = await this.#find(artifact);
    const { request, injection, project } = origin;
    const hooks = {
      signal,
      onProgress: () => undefined,
      onLog: (line: string) => log.debug(line, { artifact_id: artifact.artifact_id }),
    };
    const spec = this.#resolveSpec(artifact, origin);
    const convert = () =>
      this.#withImage(artifact, origin, { signal }, (image) =>
        artifacts.convertAgain({ artifact, spec, image, request, injection }, hooks),
      );
    await withRoom(() => this.#pulls.run(project, convert, signal), signal);
  }

  async #find(artifact: ArtifactRecord): Promise<Origin> {
    const { records, provenances, planInjection } = this.#deps;
    const template = records
      .index(TEMPLATES_BY_ARTIFACT)
      .list(artifact.artifact_id)
      .find(
        (template) =>
          template.artifact_id === artifact.artifact_id &&
          template.kind === "template" &&
          template.imported_at === undefined,
      );
    // The record of an imported artifact may name any path or address. A build's base has no
    // template, but a member has signed where it came from.
    const isTrusted =
      template !== undefined ||
      (artifact.provenance?.image_ref === artifact.source_image_ref &&
        (await provenances.getStatus(artifact)) === "member");
    if (!isConverted(artifact) || !isTrusted) throw noSource("this cluster has not pulled it");
    const request = toSourceRequest(artifact, template);
    const injection = await planInjection(request);
    const listedBy =
      template &&
      (listTemplateJobs(records, template.template_id)[0]?.source_index_digest ??
        template.variant_source?.split("@")[1]);
    // The build key depends on the project, and so identifies the owner of a build's base.
    const projects = template
      ? [template.project]
      : [undefined, ...Array.from(records.list("project"), ({ project }) => project?.name)];
    const origin = projects
      .map((project) => ({ request, injection, project, listedBy }))
      .find((origin) => this.#resolveSpec(artifact, origin).buildKey === artifact.build_key);
    if (origin !== undefined) return origin;
    throw noSource("the files that were injected into it have changed: remove it and pull it anew");
  }

  #resolveSpec(artifact: ArtifactRecord, { request, injection, project }: Origin) {
    const { source_image_digest: digest, artifact_id } = artifact;
    const owner = { project, artifact_id };
    return this.#deps.artifacts.resolveSpec({ digest }, request, injection, owner);
  }

  async #withImage(
    artifact: ArtifactRecord,
    origin: Origin,
    options: { readonly signal: AbortSignal; readonly maxWaitMs?: number },
    work: (image: ResolvedImage) => Promise<void>,
  ): Promise<void> {
    const { source, records, random, scratchDir, dropScratch } = this.#deps;
    const { request, listedBy } = origin;
    const scratch = random.uuid();
    let image: ResolvedImage | undefined;
    try {
      image = await source.resolve(request.source_image_ref, {
        ...options,
        platform: { os: "linux", architecture: artifact.image_config?.architecture ?? "" },
        scratchDir: await scratchDir(scratch),
        reach: findReach(records, origin),
        ...(listedBy !== undefined && { listedBy }),
      });
      if (image.digest !== artifact.source_image_digest)
        throw noSource(`${image.reference} is another image now`);
      await work(image);
    } finally {
      await image?.close();
      await dropScratch(scratch);
    }
  }
}

const noSource = (why: string): AppError => new AppError("artifact_source_missing", why);
