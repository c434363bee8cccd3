/** The steps of a template's job that write the template's record, and so request its replicas. */
import {
  AppError,
  type ArtifactRecord,
  type BuiltArtifact,
  type CreateFromImageRequest,
  type JobRecord,
  type RedoMode,
  type TemplateRecord,
  applyRedo,
  durableFields,
  generateCreateRequest,
  getArchitecture,
  imageInfo,
  isSameTemplate,
  needsOwnBoot,
  nextRedoGeneration,
  portableTemplateSchema,
  projectField,
  purposeFields,
  qualifiedName,
  sleepField,
  isBuiltinImage,
  isRegistryImage,
  type TemplatePurpose,
  storageOptions,
  toGuestSpec,
} from "../../../domain/index.ts";
import { keepEarlyCommand } from "../../../migrations/records/early-commands.ts";
import { firstRequestedAt, listTemplateJobs } from "../jobs/find-jobs.ts";
import { toNewTemplate } from "../quotas/template-quota.ts";
import { firstNodes, targetNodes } from "../records/nodes.ts";
import { listReplicas, type Records } from "../records/records.ts";
import type { JobRun } from "./job-run.ts";
import { targetsOfRedo } from "./redo.ts";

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
  run: JobRun,
  job: JobRecord,
  { artifact, fresh }: BuiltArtifact,
): Promise<void> {
  const { records, jobId } = run;
  const request = requireRequest(job);
  const scope = request.distribution_scope ?? [];
  const before = records.get("template", job.template_id);
  // The step is repeated when the builder is lost, which may be one of the named nodes.
  const isPlaced = before?.job_id === jobId && scope.length > 0;
  const all = run.deps.nodes.all();
  const { built_on: builder = "" } = artifact;
  const madeFor = withConvertedDigest(purposeFields(job), job);
  // A user waits for an image, so its further holders are added when it is in service.
  const staysHere =
    fresh &&
    request.on_demand === true &&
    madeFor.purpose !== undefined &&
    targetNodes(all, scope, getArchitecture(artifact.image_config)).includes(builder);
  let nodes = [builder];
  if (isPlaced) nodes = before.desired_nodes;
  else if (!staysHere) nodes = firstNodes(all, { ...request, ...projectField(job) }, artifact);
  const at = run.now();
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
  await run.enter("DISTRIBUTING", {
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
  const input = {
    templateId: job.template_id,
    artifactId: artifact.artifact_id,
    fingerprint: artifact.template_spec_fingerprint,
    artifactDigest: artifact.digest,
    artifactSizeBytes: artifact.ext4_size_bytes,
    image: artifact.image_config,
    request: requireRequest(job),
  };
  return {
    artifact_id: artifact.artifact_id,
    image_info: imageInfo(findSourceReference(job, artifact), artifact.source_image_digest),
    request: keepEarlyCommand(generateCreateRequest(input), input, current?.request),
  };
}

/**
 * Creates the PENDING record of an import or a prepared request, whose artifact exists already. The
 * record names its job, so that a repeated run recognises it.
 * @throws AppError template_already_exists, no_template_nodes, invalid_request
 */
export async function defineImported(
  run: JobRun,
  job: JobRecord,
  artifact: ArtifactRecord,
): Promise<void> {
  const { records } = run;
  const parsed = portableTemplateSchema.safeParse(job.definition);
  if (!parsed.success) {
    throw new AppError("internal", `job ${job.job_id} has no template to create`);
  }
  const scope = job.import_scope ?? [];
  const { import_copies: copies } = job;
  const placement = {
    distribution_scope: scope,
    ...(copies === undefined ? {} : { on_demand: true, copies }),
  };
  const nodes = firstNodes(
    run.deps.nodes.all(),
    placement,
    artifact,
    getArchitecture(parsed.data.request),
  );
  const at = run.now();
  const { data: wanted } = parsed;
  await records.update("template", wanted.template_id, (current) => {
    if (current === undefined) {
      if (job.expected_node_count > 0) {
        throw new AppError("template_not_found", `template ${wanted.template_id} was deleted`);
      }
      return {
        ...wanted,
        ...projectField(job),
        shared: false,
        status: "PENDING",
        labels: wanted.labels ?? {},
        artifact_id: artifact.artifact_id,
        job_id: job.job_id,
        generation: 1,
        desired_nodes: nodes,
        ...placement,
        last_error: "",
        ...(job.operation === "IMPORT" ? { imported_at: job.created_at } : {}),
        updated_at: at,
      };
    }
    if (current.job_id === job.job_id) return undefined;
    const same = isSameTemplate(current, artifact, wanted, artifact.digest);
    throw new AppError(
      "template_already_exists",
      `template ${wanted.template_id} was ${same ? "imported" : "created"} meanwhile`,
    );
  });
  await run.enter("DISTRIBUTING", {
    expected_node_count: nodes.length,
    template_status: "PENDING",
    artifact_status: "READY",
    definition: undefined,
  });
}

/** Stores the nodes and the generation of a redo in its job, so that later runs use the same. */
export async function planRedo(run: JobRun, job: JobRecord): Promise<void> {
  const template = run.records.get("template", job.template_id);
  if (template === undefined) return;
  const mode = (job.redo_mode ?? "ALL") as RedoMode;
  const replicas = listReplicas(run.deps.catalog, job.template_id);
  const targets = targetsOfRedo(run.deps.nodes, template, replicas, {
    artifact: run.records.get("artifact", template.artifact_id ?? ""),
    mode,
    scope: job.redo_scope ?? [],
  });
  run.log("info", `redo ${mode} on ${targets.join(", ")}`);
  await run.enter(job.phase, {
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
  run: JobRun,
  job: JobRecord,
  rebuilt?: BuiltArtifact,
): Promise<void> {
  const { template_id: id, job_id: jobId, target_nodes: targets = [], generation = 0 } = job;
  const template = await run.records.update("template", id, (current) => {
    if (current === undefined) return undefined;
    if (current.status === "DELETING" || current.job_id !== jobId) {
      throw new AppError("template_attempt_in_progress", `template ${id} is in use by another job`);
    }
    const changed = rebuilt !== undefined && rebuilt.artifact.artifact_id !== current.artifact_id;
    if (changed && listReplicas(run.deps.catalog, id).some(({ status }) => status === "READY")) {
      throw new AppError(
        "redo_not_allowed",
        `the image behind ${id} or the files injected into it has changed: create a new template`,
        { meta: { artifact_id: rebuilt.artifact.artifact_id, was: current.artifact_id } },
      );
    }
    const mode = (job.redo_mode ?? "ALL") as RedoMode;
    const plan = { jobId, mode, targets, generation, discardsMemory: job.discard_memory };
    const requested = applyRedo(current, plan, run.now());
    return changed ? { ...requested, ...madeFrom(job, rebuilt.artifact, current) } : requested;
  });
  if (template === undefined) throw new AppError("template_not_found", `template ${id} is gone`);
  const phase = rebuilt === undefined && job.phase === "SNAPSHOTTING" ? job.phase : "DISTRIBUTING";
  await run.enter(phase, {
    artifact_id: template.artifact_id ?? "",
    template_status: template.status,
    artifact_status: "READY",
    ...(rebuilt === undefined ? {} : { artifact_fresh: rebuilt.fresh }),
  });
}

/**
 * Runs the step after which the template counts for its project.
 * @throws AppError quota_exceeded
 */
export function withinQuota(
  { deps, records }: JobRun,
  job: JobRecord,
  artifact: ArtifactRecord | undefined,
  step: () => Promise<void>,
): Promise<void> {
  const template = records.get("template", job.template_id);
  // It counts already, and a lowered limit must not prevent its repair.
  if (template !== undefined && template.artifact_released !== true) return step();
  const known = template && {
    project: template.project,
    memoryMib: toGuestSpec(template.request).memoryMib,
  };
  const wanted = {
    ...toNewTemplate(job, artifact?.data_bytes),
    ...known,
    // A build's start command is known only from its result, which may have inherited it.
    ...(needsOwnBoot({ start: artifact?.image_config?.start }) && { usesBase: false }),
    artifactId: artifact?.artifact_id,
  };
  return deps.templateQuota.within(wanted, step);
}
