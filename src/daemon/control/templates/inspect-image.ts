/** Asks registries without a pull: for the configuration of an image, and whether a login is valid. */
import {
  type ImageInspection,
  type ImageSource,
  type InspectImageRequest,
  type ResolvedImage,
  readPlatform,
  AppError,
  type TemplateService,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { findReach } from "../records/project-reach.ts";
import { listCandidates, toPlatform, tryArchitectures } from "./platforms.ts";
import type { Records } from "../records/records.ts";

interface InspectDeps extends NodeDeps<"random" | "records" | "nodes"> {
  readonly source: ImageSource;

  readonly scratchDir: (id: string) => Promise<string>;
  readonly dropScratch: (id: string) => Promise<void>;
}

export interface InspectCall {
  readonly project: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly maxWaitMs?: number | undefined;
}

/** @throws AppError as `ImageSource.resolve` */
export async function inspectImage(
  { records, source, nodes, random, scratchDir, dropScratch }: InspectDeps,
  {
    image,
    platform,
    registry_username: username = "",
    registry_password: password,
    pull_rules: rules,
  }: InspectImageRequest,
  { project, signal, maxWaitMs }: InspectCall,
): Promise<ImageInspection> {
  const id = `inspect-${random.uuid()}`;
  try {
    const chosen = readPlatform({ platform });
    const found = await tryArchitectures(
      chosen ? [chosen] : listCandidates(nodes.all()),
      async (architecture) =>
        source.resolve(image, {
          platform: toPlatform(architecture),
          reach: findReach(records, { project }),
          rules,
          maxWaitMs,
          scratchDir: await scratchDir(id),
          ...(signal === undefined ? {} : { signal }),
          ...(password === undefined ? {} : { credentials: { username, password } }),
        }),
    );
    await found.close();
    return toInspection(found);
  } finally {
    await dropScratch(id);
  }
}

export function toInspection(
  found: Pick<ResolvedImage, "reference" | "digest" | "indexDigest" | "config">,
): ImageInspection {
  const { config } = found;
  return {
    reference: found.reference,
    digest: found.indexDigest ?? found.digest,
    architecture: config.architecture,
    env: [...config.env],
    user: config.user,
    working_dir: config.working_dir,
    entrypoint: [...config.entrypoint],
    cmd: [...config.cmd],
    exposed_ports: [...config.exposed_ports],
    shell: [...(config.shell ?? [])],
    on_build: [...(config.on_build ?? [])],
  };
}

/** Tries a caller's login from where this node would pull. */
export const createLoginCheck =
  ({ checkLogin }: ImageSource, records: Records): TemplateService["checkLogin"] =>
  async (
    { registry, registry_username: username, registry_password: password, pull_rules: rules },
    { caller },
    signal,
  ) => {
    if (checkLogin === undefined)
      throw new AppError("registry_unavailable", "this node uses no registries");
    const reach = findReach(records, { project: caller?.project });
    await checkLogin(registry, { credentials: { username, password }, reach, rules, signal });
  };
