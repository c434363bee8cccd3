/**
 * Accepts requests to build a template from steps. A newer build of a name cancels the previous
 * build.
 */
import {
  AppError,
  type BuildStage,
  type BuildTemplateRequest,
  type CallContext,
  type JobRecord,
  type RegistryCredentials,
  type ReservedBuild,
  type StoredBuild,
  type TemplatePurpose,
  type TemplateService,
  assertBuild,
  assertClusterCapability,
  findBuildParent,
  isActiveJob,
  keepsLoginRegistry,
  listAllStages,
  mapStages,
  maySee,
  newJobId,
  normalizeFromImage,
  parseReservedBuild,
  projectField,
  requiredCapability,
  storedBuild,
  timestampNow,
  toImageRequest,
  hasStepOptions,
  restrictsSteps,
  toStepRulesPurpose,
  withBuildNetworks,
  withWayOut,
  withoutUndefined,
  assertLabelsKnown,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { CancelJob } from "../jobs/job-cancel.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { toNewTemplate, type TemplateQuota } from "../quotas/template-quota.ts";
import { describeSource } from "../builds/step-builds.ts";
import type { SecretKeys } from "../secrets/secret-keys.ts";
import { type PlacedBuild, newBuildTemplateId } from "./build-placement.ts";
import { type ImageParentDeps, findGivenImage } from "./image-parents.ts";
import { toBuiltImage } from "./image-templates.ts";
import { checkPlatform } from "./platforms.ts";
import { type UnchangedBuildDeps, reuseImage, toBuildKey } from "./unchanged-builds.ts";
import { listActiveJobs } from "../records/records.ts";

export interface BuildRequestDeps
  extends UnchangedBuildDeps, ImageParentDeps, NodeDeps<"clock" | "random" | "nodes"> {
  readonly templateQuota: Pick<TemplateQuota, "assertFits">;
  readonly templates: Pick<TemplateService, "get">;
  readonly builds: {
    keepCredentials(jobId: string, credentials: RegistryCredentials): void;
  };
  readonly cancelJob: CancelJob;
  readonly secretKeys: Pick<SecretKeys, "encrypt">;
  readonly jobDeadlineMs: number;
  /** The default of a request's `on_demand`. */
  readonly onDemandBuilds?: boolean;
  readonly checkReference: (reference: string) => void;
}

/** Names templates by their id, so that a build does not change with a tag. */
function withIds(request: BuildTemplateRequest, { templates }: BuildRequestDeps) {
  return mapStages(request, (stage) =>
    stage.template === undefined
      ? stage
      : { ...stage, template: templates.get(stage.template).template_id },
  );
}

/** A template that is built on another template keeps that template's network rules. */
function withParentRules(request: BuildTemplateRequest, { records }: BuildRequestDeps) {
  const parentId = findBuildParent(request);
  const isTemplate = request.stages.some(({ template }) => template === parentId);
  const parent = isTemplate ? records.get("template", parentId)?.request : undefined;
  return withBuildNetworks(request, parent && withWayOut(parent, true));
}

/** An image with a pinned digest stays that of its registry, from which the client has read it. */
function withGivenImages(
  deps: BuildRequestDeps,
  request: BuildTemplateRequest,
  { caller }: CallContext,
): BuildTemplateRequest {
  const resolveStage = (stage: BuildStage): BuildStage => {
    const { image, ...rest } = stage;
    const isOpen = image !== undefined && request.image_digests?.[image] === undefined;
    const given = isOpen ? findGivenImage(deps, caller?.project, image) : undefined;
    return given === undefined ? stage : { ...rest, template: given.template_id };
  };
  const keepsLogin = [request, ...Object.values(request.variants ?? {})].every(({ stages }) =>
    keepsLoginRegistry(stages, stages.map(resolveStage)),
  );
  const { registry_username: _username, registry_password: _password, ...anonymous } = request;
  return mapStages(keepsLogin ? request : anonymous, resolveStage);
}

async function withStoredRestrictions(
  { secretKeys }: BuildRequestDeps,
  build: StoredBuild,
  project: string | undefined,
): Promise<StoredBuild> {
  if (!restrictsSteps(build)) return build;
  const { step_network: network, step_rules, step_hosts, step_ulimits, ...rest } = build;
  const rules =
    step_rules &&
    (await secretKeys.encrypt(JSON.stringify(step_rules), toStepRulesPurpose(project)));
  const options = hasStepOptions(build)
    ? withoutUndefined({ hosts: step_hosts, ulimits: step_ulimits })
    : undefined;
  return { ...rest, restrictions: withoutUndefined({ network, rules, options }) };
}

function createJob(
  deps: BuildRequestDeps,
  context: CallContext,
  about: ReservedBuild,
  placed: PlacedBuild = about,
): JobRecord {
  const { nodes, clock, random, jobDeadlineMs } = deps;
  const templateId = newBuildTemplateId(deps, context.caller?.project, placed);
  return pendingJob(
    { node: nodes.self, nowMs: clock.now(), limitMs: jobDeadlineMs },
    {
      job_id: newJobId(random),
      template_id: templateId,
      resource_id: templateId,
      request_id: context.requestId,
      ...projectField(context.caller),
      resource_type: "template",
      operation: "BUILD",
      instance_type: "cubebox",
      phase: "PULLING",
      build: about,
    },
  );
}

/**
 * Creates the job of a build whose steps are still to come, so that its ids are known before. It
 * fails if they don't come within the time of a job.
 * @param placed decides which node builds, and is not stored
 * @returns the job's id
 * @throws AppError no_quorum
 */
export async function reserveBuild(
  deps: BuildRequestDeps,
  context: CallContext,
  about: ReservedBuild = {},
  placed: PlacedBuild = about,
): Promise<string> {
  const job = createJob(deps, context, about, placed);
  await deps.records.update("job", job.job_id, () => job, { isNew: true });
  deps.jobLog.append(job.job_id, "info", `requested by ${context.actor}`);
  return job.job_id;
}

/** @throws AppError job_not_found, job_not_active when it has its steps already */
async function fill(deps: BuildRequestDeps, jobId: string, change: Partial<JobRecord>) {
  const { records, clock, jobDeadlineMs } = deps;
  const at = timestampNow(clock);
  const deadline_at = new Date(clock.now() + jobDeadlineMs).toISOString();
  const job = await records.update("job", jobId, (current) => {
    if (current === undefined) throw new AppError("job_not_found", `job ${jobId} not found`);
    const isFilled = parseReservedBuild(current) === undefined;
    // The change may meet an earlier attempt of itself.
    const isOwn = current.submitted_to === deps.nodes.self && current.deadline_at === deadline_at;
    if (isFilled && isOwn) return current;
    if (!isActiveJob(current) || isFilled) {
      throw new AppError("job_not_active", `job ${jobId} has its steps already, or has ended`);
    }
    return { ...current, ...change, submitted_to: deps.nodes.self, updated_at: at, deadline_at };
  });
  return job?.template_id ?? "";
}

async function cancelOlder(deps: BuildRequestDeps, jobId: string, name = ""): Promise<void> {
  if (name === "") return;
  const { records, cancelJob } = deps;
  const own = records.get("job", jobId);
  for (const job of listActiveJobs(records)) {
    const isSame = job.operation === "BUILD" && job.request?.display_name === name;
    if (job.project !== own?.project) continue;
    if (!isSame || job.job_id === jobId) continue;
    if (job.created_at > (own?.created_at ?? "")) continue;
    // The newer build need not wait for the older build to end.
    void cancelJob(job.job_id, `the newer build ${jobId}`).catch(() => undefined);
  }
}

type ImageUse = "image" | "derived image" | "empty";

function describePurpose(
  request: BuildTemplateRequest,
  platform: string | undefined,
  use: ImageUse,
): TemplatePurpose {
  if (use === "empty") return { purpose: "empty" };
  // Without a key, no earlier image takes the place of a commit.
  const { parent_image: parent } = request;
  if (parent !== undefined) return { purpose: "image", image: { parent } };
  const build_key = toBuildKey(storedBuild(request), platform);
  if (build_key === undefined) return { purpose: "image" };
  if (use === "derived image") return { purpose: "image", image: { build_key, derived: true } };
  return { purpose: "image", image: { build_key } };
}

/**
 * @param reserved id of a job from `reserveBuild`
 * @param use of the template, if the request has `as_image`
 * @returns the job's id
 * @throws AppError invalid_request, invalid_image_reference, template_not_found, no_template_nodes,
 * driver_unsupported, job_not_found, job_not_active, no_quorum
 */
export async function submitBuild(
  deps: BuildRequestDeps,
  requested: BuildTemplateRequest,
  context: CallContext,
  reserved?: string,
  use: ImageUse = "image",
): Promise<string> {
  const isByDefault = deps.onDemandBuilds && requested.as_image !== true;
  assertBuild({ ...(isByDefault && { on_demand: true }), ...requested });
  for (const { image_changes } of [requested, ...Object.values(requested.variants ?? {})])
    assertLabelsKnown(image_changes?.labels, () => deps.nodes.all());
  const resolved = withGivenImages(deps, requested, context);
  for (const { image = "scratch" } of listAllStages(resolved)) {
    if (image !== "scratch") deps.checkReference(image);
  }
  assertClusterCapability(deps.nodes.all(), requiredCapability(requested));
  const job = reserved === undefined ? undefined : await deps.records.read("job", reserved);
  if (reserved !== undefined && (job === undefined || !maySee(context.caller, job))) {
    throw new AppError("job_not_found", `job ${reserved} not found`);
  }
  const request = withParentRules(
    withIds({ ...(job && parseReservedBuild(job)), ...resolved }, deps),
    deps,
  );
  const build = storedBuild(request);
  const asImage = request.as_image === true;
  const { on_demand = !asImage && deps.onDemandBuilds } = request;
  const wanted = toImageRequest({ ...request, on_demand }, describeSource(build));
  const platform = checkPlatform(deps.nodes.all(), request);
  const madeFor = asImage ? describePurpose(request, platform.platform, use) : {};
  const image = normalizeFromImage(
    asImage ? toBuiltImage(wanted, deps.nodes.all(), madeFor) : wanted,
  );
  const { project } = job ?? context.caller ?? {};
  const fields = {
    ...madeFor,
    // E2B's clients reserve their builds. Their tags, such as `redis:latest`, are not meant for docker.
    ...(reserved === undefined && build.tags !== undefined && { names_images: true }),
    build: await withStoredRestrictions(deps, build, project),
    ...platform,
    request: image,
    source_image_ref: image.source_image_ref,
    ...(requested.request_id === undefined ? {} : { request_id: requested.request_id }),
    writable_layer_size: image.writable_layer_size,
    network_type: image.network_type ?? "tap",
  };
  if (reserved === undefined && madeFor.image?.build_key !== undefined) {
    const repeated = { ...createJob(deps, context, {}), ...fields };
    if (await reuseImage(deps, repeated, build)) return repeated.job_id;
  }
  await deps.templateQuota.assertFits(
    toNewTemplate({ project, template_id: job?.template_id ?? context.requestId, request: image }),
  );
  const jobId = reserved ?? (await reserveBuild(deps, context, {}, build));
  if (resolved.registry_password !== undefined) {
    const { registry_username: username = "", registry_password: password } = resolved;
    deps.builds.keepCredentials(jobId, { username, password });
  }
  await fill(deps, jobId, fields);
  deps.jobLog.append(jobId, "info", `building on ${findBuildParent(build)}`);
  await cancelOlder(deps, jobId, request.display_name);
  return jobId;
}
