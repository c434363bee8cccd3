/** Requests to make a template from steps: what they must agree on, and their stored form. */
import { z } from "zod";
import { parseModeChange } from "./file-mode.ts";
import { stepRestrictionsSchema } from "./step-restrictions.ts";
import {
  buildTemplateSchema,
  type BuildStage,
  type BuildStep,
  type BuildTemplateRequest,
  type CopyStep,
} from "./build-steps.ts";
import { httpProbeSchema } from "../guest/commands/container.ts";
import { httpRuleProblems } from "../guest/egress/http-rule-checks.ts";
import {
  type NetworkRules,
  changeSingleSet,
  closeAllowList,
} from "../guest/egress/network-change.ts";
import { networkProblems } from "../guest/egress/network-rules.ts";
import { pickFields, withoutFields, withoutUndefined } from "../base/fields.ts";
import type { FieldProblem } from "../base/errors.ts";
import { changesFiles } from "./step-context.ts";
import type { DriverCapability } from "../guest/driver/capabilities.ts";
import { copiesProblems } from "../template/normalize.ts";
import { DEFAULT_RESOURCES, parseCpuMillis, parseMemoryMib } from "../template/resource-text.ts";
import { BARE_MEMORY_DETAIL, CPU_DETAIL, MIN_GUEST_MEMORY_MIB } from "../base/request-rules.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { STORAGE_FIELDS, type CreateFromImageRequest } from "../records/request-schema.ts";
import { tagNameSchema } from "../records/tag.ts";
import { assertNoProblems, toPlainDetail } from "../base/field-problems.ts";

/** The image without any files. */
export const SCRATCH = "scratch";

const DEFAULTS = {
  writable_layer_size: "10Gi",
  cpu: DEFAULT_RESOURCES.cpu,
  memory: DEFAULT_RESOURCES.mem,
} as const;

/** Ids of guests in which steps run. Users cannot choose such an id for a sandbox. */
const BUILD_GUEST = "build_";
export const buildGuestId = (text: string): string => `${BUILD_GUEST}${text}`;
export const isBuildGuest = (sandboxId: string): boolean => sandboxId.startsWith(BUILD_GUEST);

const storedSchema = buildTemplateSchema.extend({
  /** Digests of the images that the first run has found, by reference. */
  image_digests: z.record(z.string(), z.string()).optional(),
  /** In a job, this takes the place of the `step_…` fields. */
  restrictions: stepRestrictionsSchema.optional(),
});
export type StoredBuild = z.infer<typeof storedSchema>;

/** The parts of a build that are known before its steps. */
const reservedSchema = storedSchema.omit({ stages: true, restrictions: true }).partial();
export type ReservedBuild = z.infer<typeof reservedSchema>;

/** Returns what is known of a build whose steps are still to come. Undefined for other jobs. */
export function parseReservedBuild({ operation, build }: Pick<JobRecord, "operation" | "build">) {
  if (operation !== "BUILD" || build?.["stages"] !== undefined) return undefined;
  return reservedSchema.parse(build ?? {});
}

/** Returns the request of a build's job. Undefined if it has not come yet, and for other jobs. */
export function parseStoredBuild(job: Pick<JobRecord, "build">): StoredBuild | undefined {
  if (job.build?.["stages"] === undefined) return undefined;
  return storedSchema.parse(job.build);
}

type WithStages = Pick<BuildTemplateRequest, "stages" | "variants">;

/** Lists the stages of every architecture. */
export const listAllStages = ({ stages, variants = {} }: WithStages): BuildStage[] => [
  ...stages,
  ...Object.values(variants).flatMap((variant) => variant.stages),
];

/** Changes the stages of every architecture. */
export function mapStages<Build extends WithStages>(
  build: Build,
  change: (stage: BuildStage) => BuildStage,
): Build {
  const variants = Object.entries(build.variants ?? {}).map(
    ([name, stage]) => [name, mapStages(stage, change)] as const,
  );
  return {
    ...build,
    stages: build.stages.map(change),
    ...(build.variants && { variants: Object.fromEntries(variants) }),
  };
}

/** Values of a build that only its owner should know. */
export const valuesOfBuild = (job: Pick<JobRecord, "build">): string[] =>
  listAllStages(parseStoredBuild(job) ?? { stages: [] }).flatMap(({ steps }) =>
    steps.flatMap((step) => ("values" in step ? step.values.map(([, value]) => value) : [])),
  );

/**
 * Finds an earlier stage by its name, or by its number from 0. If stages share a name, the last one
 * wins.
 */
export function findStage(
  stages: readonly Pick<BuildStage, "name">[],
  wanted: string,
  before: number,
): number | undefined {
  const earlier = stages.slice(0, before);
  const named = earlier.findLastIndex(
    ({ name }) => name !== undefined && name.toLowerCase() === wanted.toLowerCase(),
  );
  if (named >= 0) return named;
  return /^\d{1,3}$/.test(wanted) && Number(wanted) < before ? Number(wanted) : undefined;
}

function* stageProblems(stages: readonly BuildStage[], index: number): Generator<FieldProblem> {
  const stage = stages[index];
  if (stage === undefined) return;
  const pointer = `/stages/${index}`;
  const unknown = (name: string) => `names no earlier stage: ${JSON.stringify(name)}`;
  const parents = [stage.image, stage.template, stage.stage].filter((stage) => stage !== undefined);
  if (parents.length !== 1) {
    yield { pointer, detail: "must have exactly one of image, template and stage" };
  }
  if (stage.stage !== undefined && findStage(stages, stage.stage, index) === undefined) {
    yield { pointer: `${pointer}/stage`, detail: unknown(stage.stage) };
  }
  for (const [at, step] of stage.steps.entries()) {
    if (step.type !== "copy") continue;
    const stepPointer = `${pointer}/steps/${at}`;
    if ((step.upload === undefined) === (step.stage === undefined)) {
      yield { pointer: stepPointer, detail: "must have exactly one of upload and stage" };
    } else if (step.stage !== undefined && findStage(stages, step.stage, index) === undefined) {
      yield { pointer: `${stepPointer}/stage`, detail: unknown(step.stage) };
    }
    yield* copyProblems(step, stepPointer);
  }
}

function* copyProblems(step: CopyStep, pointer: string): Generator<FieldProblem> {
  const { chmod, mode, parents, stage, times, upload } = step;
  if (chmod !== undefined && (mode !== undefined || parseModeChange(chmod) === undefined)) {
    yield { pointer: `${pointer}/chmod`, detail: "must be a mode such as u+x, and excludes mode" };
  }
  if (parents === true && stage === undefined) {
    yield { pointer: `${pointer}/parents`, detail: "needs stage" };
  }
  if (times !== undefined && upload === undefined) {
    yield { pointer: `${pointer}/times`, detail: "needs upload" };
  }
}

/** Times of files, like those in docker's cache, do not distinguish two builds. */
export function withoutTimes(step: BuildStep): BuildStep {
  if (step.type !== "copy") return step;
  const { times: _times, ...rest } = step;
  return rest;
}

type StepFields = Pick<BuildTemplateRequest, `step_${"network" | "rules" | "hosts" | "ulimits"}`>;

export const hasStepOptions = (build: StepFields): boolean =>
  (build.step_hosts ?? build.step_ulimits) !== undefined;

export const restrictsSteps = (build: StepFields): boolean =>
  (build.step_network ?? build.step_rules) !== undefined || hasStepOptions(build);

function* restrictionProblems(request: BuildTemplateRequest): Generator<FieldProblem> {
  if (!restrictsSteps(request)) return;
  yield* networkProblems(closeAllowList(request.step_network), "/step_network");
  yield* httpRuleProblems(request.step_rules, "/step_rules");
}

/** @throws AppError invalid_request naming every invalid field */
export function assertBuild(request: BuildTemplateRequest): void {
  const { cpu, memory, tags, stages } = request;
  const problems: FieldProblem[] = stages.flatMap((_, index) => [...stageProblems(stages, index)]);
  for (const [name, variant] of Object.entries(request.variants ?? {})) {
    const own = variant.stages.flatMap((_, index) => [...stageProblems(variant.stages, index)]);
    problems.push(
      ...own.map((problem) => ({ ...problem, pointer: `/variants/${name}${problem.pointer}` })),
    );
    if (request.platform === undefined)
      problems.push({ pointer: "/variants", detail: "needs platform" });
  }
  if (cpu !== undefined && parseCpuMillis(cpu) === undefined) {
    problems.push({ pointer: "/cpu", detail: CPU_DETAIL });
  }
  // Other kernels and drivers work with somewhat less, so only a mistaken unit is refused.
  if (memory !== undefined && (parseMemoryMib(memory) ?? 0) < MIN_GUEST_MEMORY_MIB / 4) {
    const detail = `must be a size of at least ${MIN_GUEST_MEMORY_MIB}Mi, such as 512Mi or 2g; ${BARE_MEMORY_DETAIL}`;
    problems.push({ pointer: "/memory", detail });
  }
  problems.push(...tagProblems(tags));
  for (const field of request.as_image === true ? STORAGE_FIELDS : []) {
    if (request[field] === undefined) continue;
    problems.push({ pointer: `/${field}`, detail: "excludes as_image" });
  }
  if (request.parent_image !== undefined && request.as_image !== true) {
    problems.push({ pointer: "/parent_image", detail: "needs as_image" });
  }
  assertNoProblems([...problems, ...copiesProblems(request), ...restrictionProblems(request)]);
}

/**
 * Returns the stored form of the request: without password and request id. The platform, the parent
 * image and the options for storage are in the fields that all jobs have for them.
 */
export function storedBuild(request: BuildTemplateRequest): StoredBuild {
  const { registry_password: _secret, request_id: _id, platform: _job, ...stored } = request;
  return withoutFields(stored, "parent_image", ...STORAGE_FIELDS);
}

/** The image or template from which the result begins. */
export function findBuildParent({ stages }: Pick<BuildTemplateRequest, "stages">): string {
  for (let at = stages.length - 1; ;) {
    const { image, template, stage = "" } = stages[at] ?? {};
    const next = findStage(stages, stage, at);
    if (next === undefined) return image ?? template ?? SCRATCH;
    at = next;
  }
}

/**
 * Gives a build the complete network rules of its steps and of its template.
 * @param parent the rules of the template from which the result begins
 * @throws AppError invalid_request
 */
export function withBuildNetworks(
  request: BuildTemplateRequest,
  parent: NetworkRules = {},
): BuildTemplateRequest {
  const change = closeAllowList(request.cube_network_config ?? {});
  const rules = changeSingleSet(parent, change, "/cube_network_config");
  return withoutUndefined({
    ...request,
    cube_network_config: Object.keys(rules).length === 0 ? undefined : rules,
    step_network: closeAllowList(request.step_network),
  });
}

/** Indexes of the stages that the last one needs, in their order. */
export function neededStages({ stages }: Pick<BuildTemplateRequest, "stages">): number[] {
  const needed = new Set([stages.length - 1]);
  for (let at = stages.length - 1; at >= 0; at--) {
    const stage = stages[at];
    if (stage === undefined || !needed.has(at)) continue;
    const copied = stage.steps.map((step) => (step.type === "copy" ? step.stage : undefined));
    for (const name of [stage.stage, ...copied]) {
      const found = name === undefined ? undefined : findStage(stages, name, at);
      if (found !== undefined) needed.add(found);
    }
  }
  return [...needed].sort((a, b) => a - b);
}

/** What a driver needs for the build. Steps that only change the configuration run in no guest. */
export const requiredCapability = (
  build: Pick<BuildTemplateRequest, "stages">,
): DriverCapability =>
  neededStages(build).some((index) => build.stages[index]?.steps.some(changesFiles))
    ? "buildSteps"
    : "runsGuests";

/** The sizes of the build's guests and of the template's sandboxes. */
export const buildResources = ({ cpu, memory }: Pick<BuildTemplateRequest, "cpu" | "memory">) => ({
  cpu: cpu ?? DEFAULTS.cpu,
  mem: memory ?? DEFAULTS.memory,
});

/**
 * Returns the request from which the template is defined when the steps have made its image.
 * @param source names what it is made from, for lists of templates
 */
export const toImageRequest = (
  request: BuildTemplateRequest,
  source: string,
): CreateFromImageRequest => ({
  source_image_ref: source,
  writable_layer_size: request.writable_layer_size ?? DEFAULTS.writable_layer_size,
  container_overrides: {
    resources: buildResources(request),
    ...(request.probe === undefined ? {} : { probe: httpProbeSchema.parse(request.probe) }),
  },
  ...pickFields(request, STORAGE_FIELDS),
  ...(request.display_name === undefined ? {} : { display_name: request.display_name }),
  ...(request.labels === undefined ? {} : { labels: request.labels }),
  ...(request.exposed_ports === undefined ? {} : { exposed_ports: request.exposed_ports }),
  ...(request.cube_network_config === undefined
    ? {}
    : { cube_network_config: request.cube_network_config }),
  ...(request.distribution_scope === undefined
    ? {}
    : { distribution_scope: request.distribution_scope }),
  ...(request.registry_username === undefined
    ? {}
    : { registry_username: request.registry_username }),
});

export const tagProblems = (tags: readonly string[] = []): FieldProblem[] =>
  tags.flatMap((tag, index) => {
    const { error } = tagNameSchema.safeParse(tag);
    if (error === undefined) return [];
    const detail = toPlainDetail(error.issues[0]?.message ?? "is not a valid name");
    return { pointer: `/tags/${index}`, detail };
  });
