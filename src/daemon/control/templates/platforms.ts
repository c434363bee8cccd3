/** Chooses the architecture for which an image is read or a build runs. */
import {
  AppError,
  type BuildTemplateRequest,
  DEFAULT_ARCHITECTURE,
  EMULATION_HINT,
  type JobRecord,
  type NodeFact,
  type Platform,
  SCRATCH,
  type StoredBuild,
  type TemplateRecord,
  getArchitecture,
  isAppError,
  listArchitectures,
  listDecidingNodes,
  neededStages,
  readPlatform,
  requireVariant,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { targetNodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";

export const toPlatform = (architecture: string): Platform => ({ os: "linux", architecture });

/**
 * Returns the job's field for the platform of its request.
 * @throws AppError as `targetNodes`
 */
export function checkPlatform(
  nodes: readonly NodeFact[],
  request: Pick<BuildTemplateRequest, "platform" | "distribution_scope" | "variants">,
): Pick<JobRecord, "platform"> {
  const platform = readPlatform(request);
  targetNodes(nodes, request.distribution_scope ?? [], platform);
  return platform === undefined ? {} : { platform };
}

/** Lists the architectures that a new template may get, the best first. */
export function listCandidates(nodes: readonly NodeFact[], scope?: readonly string[]): string[] {
  const deciding = listDecidingNodes(nodes, scope);
  if (nodes.length === 0) return [DEFAULT_ARCHITECTURE];
  return listArchitectures(deciding.length > 0 ? deciding : nodes);
}

/** A redo keeps the architecture of its template. */
export function listJobCandidates(
  { records, nodes }: NodeDeps<"records" | "nodes">,
  job: JobRecord | undefined,
): string[] {
  const template = records.get("template", job?.template_id ?? "");
  const known = template ? getArchitecture(template.request) : (job?.platform ?? job?.architecture);
  return known === undefined
    ? listCandidates(nodes.all(), job?.request?.distribution_scope)
    : [known];
}

/**
 * Returns the result for the first architecture that the image has.
 * @throws AppError image_platform_missing
 */
export async function tryArchitectures<T>(
  candidates: readonly string[],
  read: (architecture: string) => Promise<T>,
): Promise<T> {
  let first: AppError | undefined;
  for (const architecture of candidates) {
    try {
      return await read(architecture);
    } catch (error) {
      if (!isAppError(error, "image_platform_missing")) throw error;
      first ??= error;
    }
  }
  throw new AppError("image_platform_missing", first?.message, {
    meta: { ...first?.meta, hint: EMULATION_HINT },
  });
}

/** Lists the images and templates with which the needed stages of a build begin. */
export function listBuildSources(build: StoredBuild) {
  const stages = neededStages(build).flatMap((index) => build.stages[index] ?? []);
  return {
    images: stages.flatMap(({ image = SCRATCH }) => (image === SCRATCH ? [] : image)),
    templates: stages.flatMap(({ template }) => template ?? []),
  };
}

/** @throws AppError template_not_found, image_platform_missing */
export function readVariant(
  records: Pick<Records, "get">,
  id: string,
  architecture: string,
): TemplateRecord {
  const template = records.get("template", id);
  if (template === undefined) throw new AppError("template_not_found", `template ${id} is gone`);
  return requireVariant(template, architecture, (id) => records.get("template", id));
}
