/**
 * Second half of a template's job: writes the record that requests the replicas, waits for them,
 * and determines the template's status.
 */
import {
  AppError,
  type ArtifactRecord,
  type Catalog,
  type CreateFromImageRequest,
  type JobPhase,
  type JobRecord,
  type RedoMode,
  type ReplicaStatus,
  type TemplateRecord,
  type Waiter,
  applyRedo,
  attemptAt,
  dropUnused,
  durableFields,
  generateCreateRequest,
  getArchitecture,
  imageInfo,
  isCounted,
  isLegacyRequest,
  nextRedoGeneration,
  projectField,
  qualifiedName,
  readPurpose,
  sleepField,
  isBuiltinImage,
  isRegistryImage,
  type TemplatePurpose,
  statusFromReplicas,
  storageOptions,
  wantedGeneration,
  withAgentVersion,
} from "../../../domain/index.ts";
import type { Artifacts } from "../artifacts/artifacts.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { firstRequestedAt, listTemplateJobs } from "../jobs/find-jobs.ts";
import { finishJob } from "../jobs/job-record.ts";
import { type Nodes, firstNodes, targetNodes } from "../records/nodes.ts";
import { listReplicas, type Records } from "../records/records.ts";
import { targetsOfRedo } from "./redo.ts";
import type { ProgressReporter } from "./progress.ts";

/** Shared by the steps of one run. */
export interface JobSteps {
  readonly catalog: Catalog;
  readonly nodes: Nodes;
  readonly artifacts: Pick<Artifacts, "isAvailable">;
  readonly jobLog: JobLog;
  /** Writes are made under the run's leadership. */
  readonly records: Records;
  readonly enter: (
    jobId: string,
    phase: JobPhase,
    change?: Partial<JobRecord>,
  ) => Promise<JobRecord>;
  /** Gives the template its name. Returns the reason if that failed, or nothing. */
  readonly claimName: (job: JobRecord, template: TemplateRecord) => Promise<string>;
  readonly now: () => string;
}

/** @throws AppError internal when the job has no request */
export function requireRequest(job: JobRecord | undefined): CreateFromImageRequest {
  const request = job?.request;
  if (request?.source_image_ref === undefined || request.writable_layer_size === undefined) {
    throw new AppError("internal", `job ${job?.job_id ?? ""} has no stored request`);
  }
  return {
    ...request,
    source_image_ref: request.source_image_ref,
    writable_layer_size: request.writable_layer_size,
  };
}

/**
 * Creates the PENDING record with the nodes that should have a replica. Their replica workers do
 * the rest.
 */
export async function defineTemplate(
  steps: JobSteps,
  jobId: string,
  artifact: ArtifactRecord,
  fresh: boolean,
): Promise<JobRecord> {
  const { records } = steps;
  const job = records.get("job", jobId);
  const request = requireRequest(job);
  if (job === undefined) throw new AppError("internal", `job ${jobId} is gone`);
  const scope = request.distribution_scope ?? [];
  const before = records.get("template", job.template_id);
  // The step is repeated when the builder is lost, which may be one of the named nodes.
  const isPlaced = before?.job_id === jobId && scope.length > 0;
  const all = steps.nodes.all();
  const { built_on: builder = "" } = artifact;
  const madeFor = withConvertedDigest(readPurpose({ ...job, labels: request.labels }), job);
  // A user waits for an image, so its further holders are added when it is in service.
  const staysHere =
    fresh &&
    request.on_demand === true &&
    madeFor.purpose !== undefined &&
    targetNodes(all, scope, getArchitecture(artifact.image_config)).includes(builder);
  const nodes = isPlaced
    ? before.desired_nodes
    : staysHere
      ? [builder]
      : firstNodes(all, { ...request, ...projectField(job) }, artifact);
  const at = steps.now();
  const wasDefined = job.phases.some(({ phase }) => phase === "DISTRIBUTING");
  await records.update("template", job.template_id, (current) => {
    if (current === undefined ? wasDefined : current.status === "DELETING") {
      throw new AppError("template_not_found", `template ${job.template_id} was deleted`);
    }
    return {
      template_id: job.template_id,
      instance_type: request.instance_type ?? "cubebox",
      version: "v2",
      kind: "template",
      status: "PENDING",
      ...(request.display_name === undefined ? {} : { display_name: request.display_name }),
      labels: request.labels ?? {},
      ...madeFor,
      ...projectField(job),
      shared: (current ?? findNamesake(records, job, request.display_name))?.shared === true,
      ...sleepField(current ?? findNamesake(records, job, request.display_name)),
      ...durableFields(current ?? findNamesake(records, job, request.display_name)),
      // This step may be repeated, and users may have labelled, renamed or protected it since.
      ...(current?.job_id === jobId ? userEdits(current) : {}),
      ...madeFrom(job, artifact),
      ...variantFields(job, current),
      job_id: jobId,
      generation: (current?.generation ?? 0) + 1,
      desired_nodes: nodes,
      distribution_scope: scope,
      ...storageOptions(request),
      last_error: "",
      created_at:
        current?.created_at ?? firstRequestedAt(listTemplateJobs(records, job.template_id)) ?? at,
      updated_at: at,
    };
  });
  return steps.enter(jobId, "DISTRIBUTING", {
    expected_node_count: nodes.length,
    template_status: "PENDING",
    artifact_status: "READY",
    artifact_fresh: fresh,
  });
}

/**
 * A local image may have changed since the request. The built-in image keeps the request's digest,
 * because it differs between nodes, and each pull would otherwise convert it again.
 */
function withConvertedDigest(madeFor: TemplatePurpose, job: JobRecord): TemplatePurpose {
  const { image } = madeFor;
  const converted = job.source_index_digest ?? job.source_image_digest;
  if (image?.digest === undefined || converted === undefined) return madeFor;
  const digest = isBuiltinImage(job.source_image_ref ?? "") ? image.digest : converted;
  return { ...madeFor, image: { ...image, digest, verified: true } };
}

/** Equal images share an artifact, which has the name of only the first. */
function findSourceReference(job: JobRecord, artifact: ArtifactRecord): string {
  const own = job.operation === "CREATE" ? job.source_image_ref : undefined;
  const pulled = job.image?.key === undefined ? undefined : job.request?.source_image_ref;
  return own ?? pulled ?? artifact.source_image_ref;
}

function variantFields(
  job: JobRecord,
  current: TemplateRecord | undefined,
): Partial<TemplateRecord> {
  const {
    variant_of,
    platform,
    build,
    source_index_digest: index_digest,
    source_image_ref = "",
  } = job;
  if (variant_of !== undefined) return { variant_of, shared: false };
  const isFixed = platform !== undefined && build?.["variants"] === undefined;
  const isSingle = (build ?? index_digest) === undefined && isRegistryImage(source_image_ref);
  if (isFixed || isSingle) return {};
  const digest = isRegistryImage(source_image_ref) ? index_digest : undefined;
  return {
    variants: current?.variants ?? {},
    variant_source: imageInfo(source_image_ref, digest ?? ""),
  };
}

/** A new build of a name is shared, and sleeps, like the build before it. */
function findNamesake(records: Records, job: JobRecord, name = ""): TemplateRecord | undefined {
  const tag = records.get("tag", qualifiedName(job.project, name));
  const template = records.get("template", tag?.template_id ?? "");
  return template?.project === job.project ? template : undefined;
}

const userEdits = ({ labels, display_name, protected: isProtected }: TemplateRecord) => ({
  labels,
  ...(display_name === undefined ? {} : { display_name }),
  ...(isProtected === undefined ? {} : { protected: isProtected }),
});

/** @throws AppError internal when the artifact has no image configuration */
function madeFrom(
  job: JobRecord,
  artifact: ArtifactRecord,
  current?: TemplateRecord,
): Pick<TemplateRecord, "artifact_id" | "image_info" | "request"> {
  if (artifact.image_config === undefined) {
    throw new AppError("internal", `the image configuration of ${artifact.artifact_id} is missing`);
  }
  return {
    artifact_id: artifact.artifact_id,
    image_info: imageInfo(findSourceReference(job, artifact), artifact.source_image_digest),
    request: generateCreateRequest({
      templateId: job.template_id,
      artifactId: artifact.artifact_id,
      fingerprint: artifact.template_spec_fingerprint,
      artifactDigest: artifact.digest,
      artifactSizeBytes: artifact.ext4_size_bytes,
      image: artifact.image_config,
      request: requireRequest(job),
      isLegacy: isLegacyRequest(current?.request),
    }),
  };
}

/**
 * Returns the nodes and the generation of a redo. The first run determines them and stores them in
 * the job.
 */
export async function planRedo(steps: JobSteps, job: JobRecord): Promise<JobRecord> {
  const template = steps.records.get("template", job.template_id);
  if (template === undefined || job.target_nodes !== undefined) return job;
  const mode = (job.redo_mode ?? "ALL") as RedoMode;
  const replicas = listReplicas(steps.catalog, job.template_id);
  const targets = targetsOfRedo(steps.nodes, template, replicas, {
    artifact: steps.records.get("artifact", template.artifact_id ?? ""),
    mode,
    scope: job.redo_scope ?? [],
  });
  steps.jobLog.append(job.job_id, "info", `redo ${mode} on ${targets.join(", ")}`);
  return steps.enter(job.job_id, job.phase, {
    target_nodes: targets,
    generation: nextRedoGeneration(template, replicas),
    expected_node_count: targets.length,
  });
}

/**
 * Requests the redo's generation from its nodes.
 * @param rebuilt the artifact, if it was built again
 * @throws AppError template_not_found, template_attempt_in_progress; redo_not_allowed when the new
 * build differs from the artifact of the template's other replicas
 */
export async function requestRedo(
  steps: JobSteps,
  job: JobRecord,
  rebuilt?: { readonly artifact: ArtifactRecord; readonly fresh: boolean },
): Promise<JobRecord> {
  const { template_id: id, job_id: jobId, target_nodes: targets = [], generation = 0 } = job;
  const template = await steps.records.update("template", id, (current) => {
    if (current === undefined) return undefined;
    if (current.status === "DELETING" || current.job_id !== jobId) {
      throw new AppError("template_attempt_in_progress", `template ${id} is in use by another job`);
    }
    const changed = rebuilt !== undefined && rebuilt.artifact.artifact_id !== current.artifact_id;
    if (changed && listReplicas(steps.catalog, id).some(({ status }) => status === "READY")) {
      throw new AppError(
        "redo_not_allowed",
        `the image behind ${id} or the files injected into it has changed: create a new template`,
        { meta: { artifact_id: rebuilt.artifact.artifact_id, was: current.artifact_id } },
      );
    }
    const mode = (job.redo_mode ?? "ALL") as RedoMode;
    const requested = applyRedo(current, { jobId, mode, targets, generation }, steps.now());
    return changed ? { ...requested, ...madeFrom(job, rebuilt.artifact, current) } : requested;
  });
  if (template === undefined) throw new AppError("template_not_found", `template ${id} is gone`);
  const phase = rebuilt === undefined && job.phase === "SNAPSHOTTING" ? job.phase : "DISTRIBUTING";
  return steps.enter(jobId, phase, {
    artifact_id: template.artifact_id ?? "",
    template_status: template.status,
    artifact_status: "READY",
    ...(rebuilt === undefined ? {} : { artifact_fresh: rebuilt.fresh }),
  });
}

interface Sight {
  readonly targets: readonly string[];
  /** Progress of each target node with the requested generation. */
  readonly phases: readonly (string | undefined)[];
  readonly ended: number;
  readonly delivered: number;
  /** True when every node has ended without the artifact, so no replica was begun. */
  readonly isLost: boolean;
  /** The message of a node that waits for disk space before it boots the guest. */
  readonly spaceWait: string | undefined;
}

function seeReplicas(steps: JobSteps, template: TemplateRecord, job: JobRecord): Sight {
  const targets = job.target_nodes ?? template.desired_nodes;
  const byNode = new Map(
    listReplicas(steps.catalog, template.template_id).map((one) => [one.node_id, one]),
  );
  const attempts = targets.map((node) =>
    attemptAt(byNode.get(node), wantedGeneration(template, node)),
  );
  const phases = attempts.map((attempt) => attempt?.phase);
  // Does not wait for a node that is down. It catches up when it returns.
  const hasEnded = (node: string, index: number) =>
    ["READY", "FAILED"].includes(phases[index] ?? "") || steps.nodes.get(node)?.healthy !== true;
  const ended = targets.filter(hasEnded).length;
  const delivered = targets.filter(
    (node, index) => (phases[index] ?? "DISTRIBUTING") !== "DISTRIBUTING" || hasEnded(node, index),
  ).length;
  const lacks = (attempt: (typeof attempts)[number]) =>
    attempt === undefined || attempt.last_error_phase === "DISTRIBUTING";
  const isLost = ended >= targets.length && targets.length > 0 && attempts.every(lacks);
  const spaceWait = attempts.find(
    (attempt, index) =>
      attempt?.error_code === "disk_space_low" && !hasEnded(targets[index] ?? "", index),
  )?.error_message;
  return { targets, phases, ended, delivered, isLost, spaceWait };
}

/**
 * Waits until each replica is READY or FAILED in its generation.
 * @throws AppError template_not_found, job_not_active; the signal's reason
 * @returns false when no node that is up has the artifact any more
 */
export async function awaitReplicas(
  steps: JobSteps,
  job: JobRecord,
  signal: AbortSignal,
  progress: ProgressReporter,
  waiter?: Waiter,
): Promise<boolean> {
  const { artifacts, catalog, nodes, records } = steps;
  let wake: () => void = () => undefined;
  const artifactId = records.get("template", job.template_id)?.artifact_id;
  const unsubscribe = catalog.subscribe((entry) => {
    // A change may also say that a node no longer holds the artifact.
    if (entry.id === job.template_id || entry.id === artifactId) wake();
  });
  const unwatch = nodes.onChange(() => wake());
  const onAbort = () => wake();
  signal.addEventListener("abort", onAbort);
  try {
    for (;;) {
      const changed = new Promise<void>((resolve) => (wake = resolve));
      signal.throwIfAborted();
      const template = records.get("template", job.template_id);
      if (template === undefined)
        throw new AppError("template_not_found", "the template was deleted");
      const { targets, ended, delivered, isLost, spaceWait } = seeReplicas(steps, template, job);
      progress.replicas(ended, targets.length);
      if (isLost) return true;
      if (delivered >= targets.length) {
        const at = records.get("job", job.job_id)?.phase;
        if (at !== "SNAPSHOTTING" && at !== "REGISTERING") {
          // If the job's record is gone, entering the phase throws, which ends this loop.
          const next = at === "CREATING_TEMPLATE" ? "SNAPSHOTTING" : "CREATING_TEMPLATE";
          await steps.enter(job.job_id, next);
          continue;
        }
      }
      if (ended >= targets.length) return true;
      if (!artifacts.isAvailable(records.get("artifact", template.artifact_id ?? ""))) {
        return false;
      }
      if (spaceWait === undefined) await waiter?.resume();
      else waiter?.pause({ reason: "disk_space", message: spaceWait });
      await changed;
    }
  } finally {
    unsubscribe();
    unwatch();
    signal.removeEventListener("abort", onAbort);
  }
}

/**
 * Template status over all nodes that should have a replica. Replicas in service count in any
 * generation.
 */
export const templateStatus = (template: TemplateRecord, replicas: readonly ReplicaStatus[]) =>
  statusFromReplicas(
    template.desired_nodes,
    replicas.filter((replica) => isCounted(template, replica)),
  );

/** A replica's errors that the job passes on, because its caller can try again later. */
const SPACE_ERRORS = ["disk_space_low", "storage_not_writable"] as const;

/** Results of the job's nodes, each for the generation that was requested from it. */
function outcome(template: TemplateRecord, job: JobRecord, replicas: readonly ReplicaStatus[]) {
  const targets = job.target_nodes ?? template.desired_nodes;
  const requested = replicas.flatMap((replica) => {
    const attempt = attemptAt(replica, wantedGeneration(template, replica.node_id));
    if (attempt === undefined) return [];
    const status = attempt.phase === "READY" ? "READY" : "FAILED";
    const { error_code, error_message = "" } = attempt;
    return [{ node_id: replica.node_id, status, error_code, error_message }];
  });
  const found = statusFromReplicas(targets, requested);
  const cause = requested.find(({ error_message }) => error_message === found.error)?.error_code;
  return {
    ...found,
    code: SPACE_ERRORS.find((code) => code === cause) ?? ("snapshot_failed" as const),
  };
}

/**
 * @throws AppError snapshot_failed, disk_space_low, storage_not_writable when no node has a
 * replica; the job then stays in the phase in which they have failed
 */
export async function registerReplicas(steps: JobSteps, jobId: string): Promise<void> {
  const { catalog, jobLog, records } = steps;
  const seen = records.get("job", jobId);
  const template = records.get("template", seen?.template_id ?? "");
  if (seen === undefined || template === undefined) {
    throw new AppError("template_not_found", "the template was deleted");
  }
  const isRedo = seen.operation === "REDO";
  const replicas = listReplicas(catalog, seen.template_id);
  const { status, ready, failed, error, code } = outcome(template, seen, replicas);
  const job = isRedo || status === "FAILED" ? seen : await steps.enter(jobId, "REGISTERING");
  const counts = { ready_node_count: ready, failed_node_count: failed };
  if (status === "FAILED") {
    await records.update("job", jobId, (current) => current && { ...current, ...counts });
    throw new AppError(code, error);
  }
  if (isRedo) await steps.enter(jobId, "REGISTERING");
  const warning = await steps.claimName(job, template);
  if (warning !== "") jobLog.append(jobId, "warn", warning);
  const at = steps.now();
  const now = templateStatus(template, replicas);
  await records.update("template", job.template_id, (current) => {
    if (current === undefined) return undefined;
    const { request, differing } = withAgentVersion(current.request, replicas);
    if (differing.length > 0) {
      const others = differing.join(", ");
      jobLog.append(jobId, "warn", `some replicas contain another version of the agent: ${others}`);
    }
    const { status: is, error: why } = now;
    return dropUnused({ ...current, request, status: is, last_error: why, updated_at: at });
  });
  // The change may meet an earlier attempt of itself.
  await records.update("job", jobId, (current) =>
    current === undefined || current.status === "READY"
      ? undefined
      : { ...finishJob(current, steps.now()), ...counts, template_status: now.status },
  );
  jobLog.append(jobId, "info", `template ${job.template_id} is ${now.status}`);
}
