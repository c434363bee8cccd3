/** Resolves the image with which a stage of a build begins. */
import { createHash } from "node:crypto";
import {
  AppError,
  type ImageSource,
  type JobRecord,
  type RegistryCredentials,
  type ResolvedImage,
  SCRATCH,
  type StoredBuild,
  architectureField,
  imageInfo,
  isLoginFor,
  isRegistryImage,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { findReach } from "../records/project-reach.ts";
import { toPlatform } from "./platforms.ts";

export interface StageImageDeps extends NodeDeps<"records"> {
  readonly source: ImageSource;
  readonly scratchDir: (jobId: string) => Promise<string>;
}

export interface SourceAccess {
  readonly credentials: RegistryCredentials | undefined;
  readonly signal: AbortSignal;
}

/** An image without files, of any platform. */
function emptyImage(architecture: string): ResolvedImage {
  const config = {
    ...toPlatform(architecture),
    working_dir: "",
    user: "",
    entrypoint: [],
    cmd: [],
    env: [],
    exposed_ports: [],
    labels: {},
  };
  return {
    digest: `sha256:${createHash("sha256")
      .update(SCRATCH + (architectureField(config).architecture ?? ""))
      .digest("hex")}`,
    reference: SCRATCH,
    config,
    layers: [],
    async *openLayer() {
      // There is none.
    },
    close: () => Promise.resolve(),
  };
}

const isForImage = ({ stages }: StoredBuild, reference: string): boolean =>
  isLoginFor(stages.find(({ image }) => image !== undefined)?.image ?? "", reference);

export async function resolveStageImage(
  deps: StageImageDeps,
  {
    job,
    build,
    reference,
    architecture,
  }: { job: JobRecord; build: StoredBuild; reference: string; architecture: string },
  { credentials, signal }: SourceAccess,
): Promise<ResolvedImage> {
  if (reference === SCRATCH) return emptyImage(architecture);
  const needsLogin = job.request?.registry_username !== undefined && isForImage(build, reference);
  if (needsLogin && credentials === undefined) {
    throw new AppError(
      "job_interrupted",
      "the node that received the registry's password is gone or was restarted, and passwords " +
        "are never stored: build the template again",
    );
  }
  // Every run of the job, and of its redo, uses the images that the first run has resolved.
  const digest = build.image_digests?.[reference];
  const isFixed = digest !== undefined && isRegistryImage(reference);
  return deps.source.resolve(isFixed ? imageInfo(reference, digest) : reference, {
    platform: toPlatform(architecture),
    scratchDir: await deps.scratchDir(job.job_id),
    signal,
    reach: findReach(deps.records, job),
    ...(needsLogin && credentials !== undefined ? { credentials } : {}),
  });
}
