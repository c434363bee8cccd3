/** Accepts redo requests. Reasons against a redo are reported at once; the job does the rest. */
import {
  AppError,
  IMAGE_IS_LOST,
  type ArtifactRecord,
  type JobRecord,
  type RedoMode,
  type RedoPreview,
  type RedoRequest,
  type ReplicaStatus,
  type Scoped,
  type TemplateRecord,
  type TemplateService,
  assertKeepsMemory,
  assertRedoable,
  assertUpgraded,
  awaitsRestore,
  chooseResumePhase,
  deriveRedoMode,
  firstHolders,
  getArchitecture,
  inScope,
  isActiveJob,
  isAppError,
  isFromImage,
  newJobId,
  pickFields,
  projectField,
  redoTargets,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { targetNodes, withoutRefusing, type Nodes } from "../records/nodes.ts";
import { DELETE, UNCHANGED, listReplicas, type Records } from "../records/records.ts";

export interface RedoDeps extends NodeDeps<"clock" | "random" | "catalog" | "records" | "nodes"> {
  readonly templates: Pick<TemplateService, "get">;
  readonly jobDeadlineMs: number;
  /** Called with the job before any node can work on it. */
  readonly onJob: (job: JobRecord) => void;
}

interface RedoSelection {
  readonly mode: RedoMode;
  readonly scope: readonly string[];
  /** Decides about new holders of an on-demand template. */
  readonly artifact?: ArtifactRecord | undefined;
}

/**
 * Returns the nodes that a redo would work on now.
 * @throws AppError no_template_nodes, no_failed_template_replicas, invalid_request "target nodes
 * are not healthy or not found"
 */
export function targetsOfRedo(
  nodes: Nodes,
  template: Pick<TemplateRecord, "desired_nodes" | "on_demand" | "copies" | "project"> &
    Partial<Scoped>,
  replicas: readonly ReplicaStatus[],
  { mode, scope, artifact }: RedoSelection,
): string[] {
  // A build that has failed before its record chooses the architecture again.
  const architecture = template.request && getArchitecture(template.request);
  if (mode === "NODES" || mode === "FAILED_NODES") {
    return redoTargets(mode, targetNodes(nodes.all(), scope, architecture), replicas);
  }
  const own = template.distribution_scope ?? [];
  const healthy = new Set(targetNodes(nodes.all(), [], architecture));
  const holding = template.desired_nodes.filter((node) => healthy.has(node));
  const named = nodes.all().filter((node) => healthy.has(node.node_id) && inScope(node, own));
  const more = withoutRefusing(named, template, architecture);
  const all = more.map((node) => node.node_id);
  const ofOnDemand = holding.length > 0 ? [] : firstHolders(template, artifact, more);
  const added = template.on_demand === true ? ofOnDemand : all;
  const candidates = mode === "ALL" ? [...holding, ...added] : holding;
  if (candidates.length === 0) throw new AppError("no_template_nodes");
  return redoTargets(mode, candidates, replicas);
}

/** A job without an attempt number counts as the first attempt. */
export const nextAttempt = (latest: Pick<JobRecord, "attempt_no"> | undefined): number =>
  latest === undefined ? 1 : Math.max(latest.attempt_no, 1) + 1;

const inProgress = (templateId: string, jobId: string): AppError =>
  new AppError(
    "template_attempt_in_progress",
    `template ${templateId} is still being created by job ${jobId}`,
    { meta: { job_id: jobId } },
  );

/** @throws AppError redo_not_allowed if a redo would replace an image that is only out of reach */
function assertNoHolderAway(
  { catalog, nodes }: Pick<RedoDeps, "catalog" | "nodes">,
  template: TemplateRecord,
  artifact: ArtifactRecord,
): void {
  if (template.last_error !== IMAGE_IS_LOST || isFromImage(template, artifact)) return;
  const holders = [...catalog.list("holding", { id: artifact.artifact_id })].flatMap(
    ({ owner, value }) => (value?.complete === true && nodes.isMember(owner) ? owner : []),
  );
  if (holders.length === 0 || holders.some((holder) => nodes.get(holder)?.healthy)) return;
  const names = holders.sort().join(" or ");
  throw new AppError(
    "redo_not_allowed",
    `the image of ${template.template_id} cannot be made again with the same bytes, and works again when ${names} is back`,
    {
      meta: {
        holders,
        hint: `start ${names}; remove a node that is lost for good from the cluster`,
      },
    },
  );
}

/** @throws AppError the reasons against a redo, like `submitRedo` */
function findRedo(
  deps: Pick<RedoDeps, "records" | "catalog" | "nodes" | "templates">,
  idOrName: string,
  request: RedoRequest,
) {
  const { records, catalog, nodes, templates } = deps;
  const mode = deriveRedoMode(request);
  const scope = request.distribution_scope ?? [];
  const { template_id: id } = templates.get(idOrName);
  const template = records.get("template", id);
  if (template?.kind === "snapshot") {
    const what = `${id} is a sandbox's snapshot, whose memory cannot be made again`;
    throw new AppError("redo_not_allowed", what);
  }
  const jobs = listTemplateJobs(records, id);
  const active = jobs.find(isActiveJob);
  if (active !== undefined) throw inProgress(id, active.job_id);
  const [latest] = jobs;
  assertRedoable(latest);
  if (template === undefined && latest?.operation === "COMMIT") {
    throw new AppError(
      "redo_not_allowed",
      `source_image_ref is required: nothing is left of the commit of ${latest.sandbox_id ?? ""}`,
      { meta: { job_id: latest.job_id } },
    );
  }
  const replicas = listReplicas(catalog, id);
  const placement = template ?? { desired_nodes: [], ...originalRequest(jobs) };
  const artifact = records.get("artifact", template?.artifact_id ?? "");
  if (template && artifact) assertNoHolderAway(deps, template, artifact);
  const targets = targetsOfRedo(nodes, placement, replicas, { mode, scope, artifact });
  const selected = replicas.filter((replica) => targets.includes(replica.node_id));
  const keepsMemory = template?.frozen !== undefined && request.discard_memory !== true;
  if (keepsMemory) assertKeepsMemory(template, selected, (node) => nodes.get(node));
  // 0.5.0 keeps the memory only if a restore has prepared the record for that.
  if (keepsMemory && !awaitsRestore(template))
    assertUpgraded(nodes.all(), "a redo that keeps a commit's memory");
  const resume = chooseResumePhase(latest, selected);
  return { id, template, jobs, mode, targets, resume, keepsMemory };
}

/**
 * Describes the effects of a redo without starting it. @throws AppError like `submitRedo`, except
 * no_quorum
 */
export function previewRedo(
  deps: Pick<RedoDeps, "records" | "catalog" | "nodes" | "templates">,
  idOrName: string,
  request: RedoRequest,
): RedoPreview {
  const { mode, targets, resume, keepsMemory } = findRedo(deps, idOrName, request);
  return { mode, nodes: targets, resume_phase: resume, keeps_memory: keepsMemory };
}

/**
 * Writes the job, and then its id to the template's record. A simultaneous deletion changes the
 * same record, so only one of them succeeds.
 * @returns the job's id
 * @throws AppError template_not_found, template_attempt_in_progress, redo_not_allowed,
 * no_failed_template_replicas, no_template_nodes, invalid_request, no_quorum
 */
export async function submitRedo(
  deps: RedoDeps,
  idOrName: string,
  request: RedoRequest,
  context: { readonly requestId: string },
): Promise<string> {
  const { records } = deps;
  const found = findRedo(deps, idOrName, request);
  const { id, resume } = found;
  const job = newRedoJob(deps, { ...found, request, context });
  deps.onJob(job);
  await records.update("job", job.job_id, () => ({ ...job, phase: resume, resume_phase: resume }));
  try {
    const isClaimed = await claimTemplate(records, id, job.job_id);
    const conflict = isClaimed ? undefined : await claimFailedBuild(records, job);
    if (conflict !== undefined) throw conflict;
  } catch (error) {
    // A node that has begun the job ends it. Without the job record the template would stay
    // PENDING.
    await records.update("job", job.job_id, (current) =>
      current?.status === "PENDING" ? DELETE : UNCHANGED,
    );
    throw error;
  }
  return job.job_id;
}

/**
 * Also redoes the template's variants, each on those of the named nodes that run it.
 * @returns the ids of the jobs, beginning with the template's own
 * @throws AppError as `submitRedo`, if no job was submitted
 */
export async function submitRedos(
  deps: RedoDeps,
  idOrName: string,
  request: RedoRequest,
  context: { readonly requestId: string },
): Promise<string[]> {
  const { template_id: id, variants = [] } = deps.templates.get(idOrName);
  const others = variants.flatMap(({ template_id, error }) =>
    error === undefined ? (template_id ?? []) : [],
  );
  const [jobIds, errors]: [string[], unknown[]] = [[], []];
  for (const templateId of [id, ...others]) {
    try {
      jobIds.push(await submitRedo(deps, templateId, request, context));
    } catch (error) {
      const hasNoTarget =
        isAppError(error, "no_template_nodes") || isAppError(error, "no_failed_template_replicas");
      if (templateId === id && !hasNoTarget) throw error;
      errors.push(error);
    }
  }
  if (jobIds.length === 0) throw errors[0];
  return jobIds;
}

/**
 * @returns false if the template has no record
 * @throws AppError template_attempt_in_progress when another job or a deletion has claimed it
 */
export async function claimTemplate(records: Records, id: string, jobId: string): Promise<boolean> {
  for (;;) {
    const before = records.get("template", id)?.job_id ?? "";
    const other = before === "" ? undefined : await records.read("job", before);
    if (before !== jobId && other !== undefined && isActiveJob(other)) throw inProgress(id, before);
    const claimed = await records.update("template", id, (current) => {
      if (current === undefined || (current.job_id ?? "") !== before) return undefined;
      if (current.status === "DELETING") {
        throw new AppError("template_attempt_in_progress", `template ${id} is being deleted`);
      }
      return { ...current, job_id: jobId };
    });
    if (claimed === undefined) return false;
    if (claimed.job_id === jobId) return true;
  }
}

/**
 * Claims the failed job of a template that never had a record, so that a deletion or another redo
 * either sees this redo or comes first.
 * @returns the reason why the redo is too late, if it is
 */
async function claimFailedBuild(records: Records, job: JobRecord): Promise<AppError | undefined> {
  const { job_id, template_id: id, retry_of_job_id: failed } = job;
  const deleted = () => new AppError("template_not_found", `template ${id} was deleted`);
  if (job.of_template === true) return deleted();
  // A job that has begun has made its claim.
  if (job.operation !== "REDO" || job.status !== "PENDING" || failed === undefined)
    return undefined;
  for (let withdrawn: string | undefined; ;) {
    const claimed = await records.update("job", failed, (current) =>
      current !== undefined && (current.retried_by ?? withdrawn) === withdrawn
        ? { ...current, retried_by: job_id }
        : undefined,
    );
    const holder = claimed?.retried_by;
    if (holder === undefined) return deleted();
    if (holder === job_id) return undefined;
    if ((await records.read("job", holder)) !== undefined) return inProgress(id, holder);
    withdrawn = holder;
  }
}

/**
 * Removes a redo that came after the deletion of its template or after another redo. A deletion
 * can miss it, and as a failed job it would bring the template back into the list.
 * @param template the record, as a quorum has it
 * @returns whether the job was such a redo
 */
export async function dropLateRedo(
  records: Records,
  job: JobRecord,
  template: TemplateRecord | undefined,
): Promise<boolean> {
  if (template !== undefined || (await claimFailedBuild(records, job)) === undefined) return false;
  await records.update("job", job.job_id, (current) => (current ? DELETE : UNCHANGED));
  return true;
}

const originalRequest = (jobs: readonly JobRecord[]): JobRecord["request"] =>
  jobs.find((job) => job.request !== undefined)?.request;

function newRedoJob(
  { clock, random, nodes, jobDeadlineMs }: RedoDeps,
  input: {
    readonly id: string;
    readonly template: TemplateRecord | undefined;
    readonly jobs: readonly JobRecord[];
    readonly request: RedoRequest;
    readonly mode: RedoMode;
    readonly context: { readonly requestId: string };
  },
): JobRecord {
  const { id, template, jobs, request, mode, context } = input;
  const [latest] = jobs;
  const made = jobs.find((job) => job.request !== undefined);
  const artifactId = template?.artifact_id ?? made?.artifact_id;
  const scope = request.distribution_scope ?? [];
  return pendingJob(
    { node: nodes.self, nowMs: clock.now(), limitMs: jobDeadlineMs },
    {
      job_id: newJobId(random),
      template_id: id,
      request_id: request.request_id ?? context.requestId,
      resource_type: template?.kind ?? "template",
      resource_id: id,
      ...projectField(template ?? latest),
      attempt_no: nextAttempt(latest),
      ...(latest === undefined ? {} : { retry_of_job_id: latest.job_id }),
      operation: "REDO",
      redo_mode: mode,
      ...(scope.length === 0 ? {} : { redo_scope: scope }),
      ...(request.memory_only === true ? { memory_only: true } : {}),
      ...(request.discard_memory === true ? { discard_memory: true } : {}),
      // Tells the worker that the template had a record. If it is missing then, it was deleted.
      ...(template === undefined ? {} : { of_template: true }),
      ...(artifactId === undefined ? {} : { artifact_id: artifactId }),
      ...(made === undefined ? {} : sourceFields(made, request)),
      instance_type: template?.instance_type ?? latest?.instance_type ?? "cubebox",
      phase: "SNAPSHOTTING",
      template_status: template?.status ?? "PENDING",
    },
  );
}

/** Returns the fields of the original job that a build needs again. */
function sourceFields(made: JobRecord, redo: RedoRequest): Partial<JobRecord> {
  const { source_image_ref, source_image_digest, writable_layer_size, network_type } = made;
  const { source_index_digest } = made;
  const fingerprint = made.template_spec_fingerprint;
  const { registry_username: before, ...request } = made.request ?? {};
  // The password was not stored. Without a new one, the saved logins of the node apply.
  const known = redo.registry_password === undefined ? undefined : before;
  const username = redo.registry_username ?? known;
  return {
    ...pickFields(made, ["platform", "architecture", "variant_of", "purpose", "image"]),
    ...(made.build === undefined ? {} : { build: made.build }),
    request: { ...request, ...(username === undefined ? {} : { registry_username: username }) },
    ...(source_image_ref === undefined ? {} : { source_image_ref }),
    ...(source_image_digest === undefined ? {} : { source_image_digest }),
    ...(source_index_digest === undefined ? {} : { source_index_digest }),
    ...(writable_layer_size === undefined ? {} : { writable_layer_size }),
    ...(network_type === undefined ? {} : { network_type }),
    ...(fingerprint === undefined ? {} : { template_spec_fingerprint: fingerprint }),
  };
}
