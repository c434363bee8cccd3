/** Handles requests that change something: checks them against the state and writes records. */
import {
  AppError,
  CLUSTER,
  LIMITS,
  isActiveJob,
  mergeRequest,
  newJobId,
  newTemplateId,
  assertNetwork,
  normalizeFromImage,
  chooseReplica,
  withCommonProbe,
  type ArtifactStore,
  type Catalog,
  type Clock,
  type Commands,
  type CreateFromImageRequest,
  type JobRecord,
  type Queries,
  type Random,
  type ResolveResult,
  type SandboxRequest,
} from "../../domain/index.ts";
import { pendingJob } from "./jobs/job-record.ts";
import { createHash, timingSafeEqual } from "node:crypto";
import type { Cleanup } from "./artifacts/cleanup.ts";
import type { Collection } from "./artifacts/collection.ts";
import type { AccessTokenCommands } from "./access/access-tokens.ts";
import type { Compat } from "./replicas/compat.ts";
import type { ResnapshotWorker } from "./replicas/resnapshot.ts";
import { reserveBuild, submitBuild } from "./templates/build-request.ts";
import { createTemplate } from "./templates/create.ts";
import type { Deletions } from "./templates/deletions.ts";
import { deliverSnapshot } from "./snapshots/delivery-request.ts";
import type { CancelJob } from "./jobs/job-cancel.ts";
import type { JobLog } from "./jobs/job-log.ts";
import { jobIdOf } from "./jobs/repeated.ts";
import { withoutRecord } from "./jobs/find-jobs.ts";
import type { Records } from "./records/records.ts";
import { submitCommit } from "./snapshots/commit-request.ts";
import type { Retention } from "./templates/retention.ts";
import { submitRedo } from "./templates/redo.ts";
import type { ClusterRefs } from "./refs/ref-rpc.ts";
import type { RuntimeRefs } from "./refs/runtime-refs.ts";
import type { SandboxRpc } from "./sandboxes/sandbox-rpc.ts";
import { createSandboxCommands } from "./sandboxes/sandbox-commands.ts";
import type { Sandboxes } from "./sandboxes/sandboxes.ts";
import { idOfSandbox, type Snapshots } from "./snapshots/snapshots.ts";
import { namesOf } from "./templates/tag-queries.ts";
import type { VolumeService } from "./sandboxes/volume-service.ts";
import { createTags } from "./templates/tags.ts";
import { targetNodes, type Nodes } from "./records/nodes.ts";
import type { BuildsWorker } from "./templates/builds.ts";
import type { ReplicasWorker } from "./replicas/replicas.ts";

/** Commands about the cluster itself. */
export type ClusterCommands = Pick<
  Commands,
  | "createJoinToken"
  | "revokeJoinToken"
  | "joinCluster"
  | "connectMember"
  | "leaveCluster"
  | "removeNode"
  | "drainNode"
>;

/** Commands that export and import templates and snapshots. */
export type BundleCommands = Pick<Commands, "exportBundle" | "importBundle">;

export interface CommandDeps {
  readonly catalog: Catalog;
  readonly nodes: Nodes;
  readonly cluster: ClusterCommands;
  readonly bundles: BundleCommands;
  readonly accessTokens: AccessTokenCommands;
  readonly records: Records;
  readonly queries: Queries;
  readonly deletions: Deletions;
  readonly cancelJob: CancelJob;
  readonly cleanup: Pick<Cleanup, "undelete">;
  readonly collection: Pick<Collection, "collect">;
  readonly compat: Pick<Compat, "rescan" | "adopt">;
  readonly resnapshot: Pick<ResnapshotWorker, "resume">;
  readonly retention: Pick<Retention, "apply">;
  readonly store: ArtifactStore;
  readonly builds: BuildsWorker;
  readonly replicas: ReplicasWorker;
  readonly sandboxes: Sandboxes;
  readonly sandboxRpc: SandboxRpc;
  readonly snapshots: Snapshots;
  readonly volumeService: VolumeService;
  readonly refs: RuntimeRefs;
  readonly clusterRefs: ClusterRefs;
  readonly jobLog: JobLog;
  readonly clock: Clock;
  readonly random: Random;
  readonly jobDeadlineMs: number;
  /** @throws AppError invalid_image_reference */
  readonly checkReference: (reference: string) => void;
  readonly isDraining: () => boolean;
  readonly onResolveStage: (stage: string, milliseconds: number) => void;
}

const sha256 = (text: string): Buffer => createHash("sha256").update(text).digest();

export function createCommands(deps: CommandDeps): Commands {
  const { catalog, records, queries, builds, clock } = deps;
  const refuseWhenDraining = () => {
    if (deps.isDraining()) {
      throw new AppError("daemon_draining", "the daemon is stopping and takes no new work");
    }
  };

  const newJob = (stored: CreateFromImageRequest, requestId: string): JobRecord =>
    pendingJob(
      { node: deps.nodes.self, nowMs: clock.now(), limitMs: deps.jobDeadlineMs },
      {
        job_id: newJobId(deps.random),
        template_id: newTemplateId(deps.random),
        request_id: requestId,
        resource_type: "template",
        resource_id: "",
        operation: "CREATE",
        source_image_ref: stored.source_image_ref,
        writable_layer_size: stored.writable_layer_size,
        instance_type: stored.instance_type ?? "cubebox",
        network_type: stored.network_type ?? "tap",
        phase: "PULLING",
        request: stored,
      },
    );

  const resolve = (request: SandboxRequest): ResolveResult => {
    const began = clock.monotonic();
    const wanted = (
      request.template_id ??
      request.annotations?.["cube.master.appsnapshot.template.id"] ??
      ""
    ).trim();
    if (wanted === "") {
      throw new AppError("template_id_required", "template id is required", {
        meta: { errors: [{ pointer: "/template_id", detail: "must not be blank" }] },
      });
    }
    const known = catalog.get(CLUSTER, "template", wanted)?.value;
    const id = known?.template_id ?? queries.template(wanted).template_id;
    const template = known ?? catalog.get(CLUSTER, "template", id)?.value;
    if (template === undefined) {
      throw withoutRecord(deps.records, id, "template_has_no_ready_replica");
    }
    const located = clock.monotonic();
    deps.onResolveStage("request", located - began);
    const nodes = new Map<string, NonNullable<ReturnType<Nodes["get"]>>>();
    const all = [];
    for (const { value } of catalog.list("replica", { id: template.template_id })) {
      if (value === undefined) continue;
      all.push(value);
      const node = deps.nodes.get(value.node_id);
      if (node !== undefined) nodes.set(node.node_id, node);
    }
    const replica = chooseReplica({
      template,
      replicas: all,
      nodes,
      selfId: queries.nodeId,
      ...(request.preferred_node_id === undefined
        ? {}
        : { preferredNodeId: request.preferred_node_id }),
      ...(request.distribution_scope === undefined ? {} : { scope: request.distribution_scope }),
    });
    const chosen = clock.monotonic();
    deps.onResolveStage("locality", chosen - located);
    const result: ResolveResult = {
      template_id: template.template_id,
      kind: template.kind,
      node_id: replica.node_id,
      replica,
      request: { ...mergeRequest(request, template.request), template_id: template.template_id },
    };
    deps.onResolveStage("bind", clock.monotonic() - chosen);
    return result;
  };

  return {
    ...deps.cluster,
    createAccessToken: (request, context) => deps.accessTokens.createAccessToken(request, context),
    revokeAccessToken: (id, context) => deps.accessTokens.revokeAccessToken(id, context),
    resetAccessTokens: (context) => deps.accessTokens.resetAccessTokens(context),
    ...createTags(deps),
    exportBundle: (id, context) => deps.bundles.exportBundle(id, context),
    async importBundle(source, request, context) {
      refuseWhenDraining();
      return deps.bundles.importBundle(source, request, context);
    },
    async createTemplate(request, context) {
      refuseWhenDraining();
      return createTemplate(deps, request, context);
    },
    async createFromImage(request, context) {
      refuseWhenDraining();
      deps.checkReference(request.source_image_ref);
      const stored = normalizeFromImage(withCommonProbe(request, deps.nodes.all()));
      targetNodes(deps.nodes.all(), stored.distribution_scope ?? []);
      const requestId = request.request_id ?? context.requestId;
      const isShared = context.joins === true;
      const job = {
        ...newJob(stored, requestId),
        ...(isShared ? { job_id: jobIdOf(records, stored, requestId) } : {}),
      };
      if (request.registry_password !== undefined) {
        builds.keepCredentials(job.job_id, {
          username: request.registry_username ?? "",
          password: request.registry_password,
        });
      }
      const record = { ...job, resource_id: job.template_id };
      const write = (current: JobRecord | undefined) =>
        current === undefined ? record : undefined;
      await records.update("job", job.job_id, write, { isNew: !isShared });
      deps.jobLog.append(job.job_id, "info", `requested by ${context.actor}`);
      builds.reconcile();
      return queries.job(job.job_id);
    },
    async buildTemplate(request, context, job) {
      refuseWhenDraining();
      return queries.job(await submitBuild(deps, request, context, job));
    },
    async reserveBuild(context, about) {
      refuseWhenDraining();
      return queries.job(await reserveBuild(deps, context, about));
    },
    async redoTemplate(id, request, context) {
      refuseWhenDraining();
      const { registry_password: password } = request;
      const keep = (job: JobRecord) => {
        const username = job.request?.registry_username ?? "";
        if (password !== undefined) builds.keepCredentials(job.job_id, { username, password });
      };
      const jobId = await submitRedo({ ...deps, onJob: keep }, id, request, context);
      deps.jobLog.append(jobId, "info", `requested by ${context.actor}`);
      builds.reconcile();
      return queries.job(jobId);
    },
    async commitSandbox(request, context) {
      refuseWhenDraining();
      const sandbox_id = await idOfSandbox(deps, request.sandbox_id);
      const jobId = await submitCommit(deps, { ...request, sandbox_id }, context);
      deps.jobLog.append(jobId, "info", `requested by ${context.actor}`);
      return queries.job(jobId);
    },
    async cancelJob(id, context) {
      await deps.cancelJob(id, context.actor);
      return queries.job(id);
    },
    deleteTemplate: (id, { force = false }, { actor }) =>
      deps.deletions.remove(id, { force, actor }),
    resolve,
    ...createSandboxCommands({
      ...deps,
      namesOf: (id) => namesOf(catalog, id),
      resolve,
      refuseWhenDraining,
    }),
    async createVolume(request, context) {
      refuseWhenDraining();
      return deps.volumeService.createVolume(request, context);
    },
    deleteVolume: (name, context) => deps.volumeService.deleteVolume(name, context),
    async createSnapshot(sandboxId, request, context) {
      refuseWhenDraining();
      return deps.snapshots.create(await idOfSandbox(deps, sandboxId), request, context);
    },
    async rollbackSandbox(sandboxId, request, context) {
      refuseWhenDraining();
      return deps.snapshots.rollback(await idOfSandbox(deps, sandboxId), request, context);
    },
    async deliverSnapshot(id, request, context) {
      refuseWhenDraining();
      return deliverSnapshot(deps, id, request, context);
    },
    deleteSnapshot: (id, request, context) => deps.snapshots.remove(id, request, context),
    async setSandboxNetwork(id, network) {
      assertNetwork(network);
      return deps.sandboxes.setNetwork(deps.sandboxes.idOf(id), network);
    },
    collectGarbage: (options) => deps.collection.collect(options),
    applyRetention: (options, { actor }) => deps.retention.apply({ ...options, actor }),
    rescanCompat: (request) => deps.compat.rescan(request),
    adoptCompatBaseline: (id) => deps.compat.adopt(queries.template(id).template_id),
    resumeResnapshot: () => deps.resnapshot.resume(),
    async undeleteArtifact(id) {
      await deps.cleanup.undelete(id);
      return queries.artifact(id);
    },
    acquireRuntimeRef: (request) => deps.clusterRefs.acquire(request),
    releaseRuntimeRefs: (sandboxId, reason) => deps.clusterRefs.release(sandboxId, reason),
    async observeRuntimeRefs(observed) {
      if ("error" in observed) await deps.refs.fail(observed.error, "runtime");
      else await deps.refs.refresh(observed.observed, "runtime");
    },
    async openArtifact(id, token, range) {
      const artifact = records.get("artifact", id);
      const info = queries.artifact(id);
      const expected = artifact?.download_token ?? "";
      if (expected !== "" && !timingSafeEqual(sha256(expected), sha256(token ?? ""))) {
        throw new AppError("artifact_token_invalid", `the token for artifact ${id} is not valid`);
      }
      if (info.status !== "READY") {
        throw new AppError("artifact_not_ready", `artifact ${id} is ${info.status}`);
      }
      return { info, body: await deps.store.read(id, range) };
    },
    artifactToken: (id) => {
      queries.artifact(id);
      return records.get("artifact", id)?.download_token ?? "";
    },
  };
}

/** Deletes the oldest finished jobs above the number to keep. @returns how many */
export async function trimJobs(records: Records): Promise<number> {
  const ended = [...records.list("job")]
    .filter((job) => !isActiveJob(job))
    .sort((a, b) => (a.updated_at < b.updated_at ? 1 : -1));
  // A redo that has not begun would take the absence of its failed job for a deletion.
  const old = ended
    .slice(LIMITS.endedJobsKept)
    .filter(({ retried_by = "" }) => records.get("job", retried_by)?.status !== "PENDING");
  for (const job of old) {
    await records.update("job", job.job_id, (current) => (current ? null : undefined));
  }
  return old.length;
}
