/**
 * The daemon's queries and commands, as used by the HTTP routes, the page and the tests. Queries of
 * the replicated state are answered from memory; only logs and files need the disk.
 */
import type {
  AccessTokenList,
  CreateAccessTokenRequest,
  CreatedAccessToken,
} from "../access/access-token.ts";
import type { AuditPage, AuditReport, AuditRequest } from "../access/audit.ts";
import type {
  JobLogPage,
  Overview,
  Page,
  PageRequest,
  RuntimeRefList,
} from "../records/responses.ts";
import type { CallContext } from "../access/call-context.ts";
import type { NetworkConfig } from "../guest/network-rules.ts";
import type { SandboxInfo } from "../sandbox/sandbox.ts";
import type { SandboxCommands, SandboxQueries } from "./sandbox-service.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { ReplicaStatus, ResolveResult, TemplateInfo } from "../records/template-schema.ts";
import type { JobInfo } from "../records/job-schema.ts";
import type { ArtifactInfo } from "../records/artifact-schema.ts";
import type { CreateFromImageRequest, SandboxRequest } from "../records/request-schema.ts";
import type { ReservedBuild } from "../build/build-request.ts";
import type { BuildTemplateRequest } from "../build/build-steps.ts";
import type { BundleManifest, Imported, ImportRequest } from "../transfer/bundle.ts";
import type { CommitTemplateRequest } from "../sandbox/commit.ts";
import type { DeliverSnapshotRequest } from "../sandbox/delivery.ts";
import type { ChangeEvent } from "../base/event.ts";
import type { RedoPreview, RedoRequest } from "../template/redo.ts";
import type { LabelTemplateRequest } from "../base/labels.ts";
import type { RenderedRequest } from "../template/render.ts";
import type { CreateTemplateRequest } from "../template/prepared.ts";
import type { OnlyCopy } from "../template/removal.ts";
import type { RetentionPolicy, RetentionReport } from "../template/retention.ts";
import type { PromoteTagRequest, RollbackTagRequest, TagRecord } from "../records/tag.ts";
import type {
  CreateSnapshotRequest,
  LineageEntry,
  RollbackRequest,
  SnapshotFilter,
  SnapshotInfo,
  SnapshotOperation,
} from "../sandbox/snapshot.ts";
import type { AcquireRefRequest, ObservedRefs, RuntimeRef } from "../records/runtime-ref.ts";
import type { MatrixFilter, TemplateCompatMatrix } from "../maintenance/compat-matrix.ts";
import type { CompatPreview, Upgrade } from "../maintenance/compat-preview.ts";
import type { AdoptedCompat, CompatScan, RescanCompatRequest } from "../maintenance/compat-scan.ts";
import type { ResnapshotView } from "../maintenance/resnapshot.ts";
import type { PackageList } from "../image/packages.ts";
import type { ProvenanceStatus } from "../records/provenance.ts";
import type { ArtifactWhy, GcReport, TemplateWhy } from "../maintenance/collection.ts";
import type { StorageList } from "../node/storage-status.ts";
import type {
  ClusterView,
  CreatedToken,
  CreateTokenRequest,
  ConnectRequest,
  Connected,
  JoinRequest,
  RefusedMessage,
  SwarmView,
} from "../cluster/cluster.ts";
import type { VolumeCommands, VolumeQueries } from "./volume-service.ts";

export interface Queries extends SandboxQueries, VolumeQueries {
  readonly nodeId: string;
  /**
   * Resolves when `overview`, `cluster`, `compat` and `resnapshot` include all changes. With
   * thousands of templates, their totals follow a change of a node over many turns. The wait is
   * limited to a few seconds.
   */
  readonly caughtUp?: () => Promise<unknown>;
  overview(): Overview;
  /**
   * Newest first. A running build appears as an entry before its template exists.
   * @throws AppError invalid_request for an unknown status or token, like all lists
   */
  listTemplates(
    filter?: PageRequest & {
      status?: string;
      text?: string;
      label?: string;
      /** Snapshots of sandboxes are stored as templates. Without a kind, the list has both. */
      kind?: TemplateInfo["kind"];
    },
  ): Page<TemplateInfo>;
  /** Looks for an id, then a tag, then a display name. @throws AppError template_not_found */
  template(idOrName: string): TemplateInfo;
  /** The stored create request with a fresh request id. @throws AppError template_not_found */
  templateRequest(id: string): SandboxRequest;
  /**
   * Values of environment variables and annotations that were given for the template, also if its
   * build failed. They are removed from what callers see who may not know them.
   */
  givenValues(id: string): readonly string[];
  /**
   * Shows the request that a sandbox would be started with, without starting it.
   * @throws AppError template_not_found
   */
  renderRequest(id: string, request: SandboxRequest): RenderedRequest;
  /** Replicas by node, including PENDING ones that a node should make but has not started on. */
  replicas(id: string): readonly ReplicaStatus[];
  /** Effects of a redo, without starting it. @throws AppError as `redoTemplate` */
  redoPreview(id: string, request: RedoRequest): RedoPreview;
  /** @throws AppError tag_not_found */
  tag(name: string): TagRecord;
  /** Ordered by name. */
  listTags(page?: PageRequest): Page<TagRecord>;
  /** Newest first. A template is named by id, tag or name. */
  listJobs(filter?: PageRequest & { status?: string; template_id?: string }): Page<JobInfo>;
  /** @throws AppError job_not_found */
  job(id: string): JobInfo;
  /**
   * Lines after `after` (a page's `read_to`, or a sequence), oldest first, from all nodes that
   * worked on the job or only from `node`.
   * @throws AppError job_not_found, node_not_found
   */
  jobLog(
    id: string,
    options?: { after?: string; limit?: number; node?: string },
  ): Promise<JobLogPage>;
  /** @throws AppError artifact_not_found */
  artifact(id: string): ArtifactInfo;
  /** Tells who signed where the artifact comes from. @throws AppError artifact_not_found */
  provenanceStatus(id: string): Promise<ProvenanceStatus>;
  /**
   * Lists the packages in the artifact.
   * @throws AppError artifact_not_found, packages_unknown, peer_unreachable
   */
  packages(id: string): Promise<PackageList>;
  /** Ordered by id; all of them without a page. */
  listArtifacts(page?: PageRequest): Page<ArtifactInfo>;
  /** Explains why the artifact still exists. @throws AppError artifact_not_found */
  whyArtifact(id: string): Promise<ArtifactWhy>;
  /**
   * Lists users of the template and nodes where it is not ready. @throws AppError
   * template_not_found
   */
  whyTemplate(id: string): Promise<TemplateWhy>;
  /**
   * The compat matrix, ordered by template id. Its summary counts all templates, not just the page.
   */
  compat(page?: PageRequest & MatrixFilter): TemplateCompatMatrix;
  /** Shows which replicas would be stale if every node had these versions. */
  compatPreview(upgrade: Upgrade): Promise<CompatPreview>;
  /**
   * Snapshots of sandboxes, newest first. Those in deletion are only listed when the
   * filter asks for their status. @throws AppError invalid_request
   */
  listSnapshots(filter?: SnapshotFilter): Page<SnapshotInfo>;
  /** @throws AppError snapshot_not_found, also for the id of a template */
  snapshot(id: string, options?: { includeRequest?: boolean }): SnapshotInfo;
  /** Ids of nodes that can start it. @throws AppError snapshot_not_found, template_stale, … */
  snapshotNodes(id: string): readonly string[];
  /**
   * The family tree of a snapshot or template, or every tree that has a snapshot; parents first.
   * @throws AppError template_not_found
   */
  lineage(id?: string): readonly LineageEntry[];
  /** @throws AppError snapshot_operation_not_found */
  snapshotOperation(id: string): SnapshotOperation;
  /** Progress of the automatic rebuilding of stale replicas. */
  resnapshot(): ResnapshotView;
  nodes(): readonly NodeFact[];
  /** Finds a node by id or address; `self` is this node. @throws AppError node_not_found */
  node(id: string): NodeFact;
  /** Every node's storage as this node knows it. */
  storage(): StorageList;
  /** The same after asking the nodes whose state is old or unknown, or all of them with `force`. */
  refreshStorage(options: { force: boolean }): Promise<StorageList>;
  /**
   * ACTIVE refs of a snapshot or template. Asks every node.
   * @throws AppError template_not_found
   */
  runtimeRefs(snapshotId: string): Promise<RuntimeRefList>;
  /** The sandbox's newest ACTIVE ref. @throws AppError runtime_ref_not_found */
  runtimeRefOf(sandboxId: string): Promise<RuntimeRef>;
  /** Members, quorum, leaders and the state of gossip, as this node sees them. */
  cluster(): ClusterView;
  /**
   * Data that only that node has and that cannot be rebuilt: the cluster loses it with the node.
   */
  onlyCopies(nodeId: string): readonly OnlyCopy[];
  /** Distributions in progress, or that of one artifact. @throws AppError artifact_not_found */
  swarms(artifactId?: string): readonly SwarmView[];
  /** The last malformed messages that this node refused, newest first. */
  refusedMessages(): readonly RefusedMessage[];
  /** Access tokens, newest first, without their secrets. */
  accessTokens(): AccessTokenList;
  /**
   * Searches the audit trails of all nodes, or of one.
   * @throws AppError node_not_found
   */
  audit(request: AuditRequest): Promise<AuditPage>;
  /** Checks the audit trails of all nodes, or of one. @throws AppError node_not_found */
  verifyAudit(nodeId?: string): Promise<AuditReport>;
  /** Calls the listener for every later change, in order. */
  subscribe(listener: (event: ChangeEvent) => void): () => void;
  /** Events after that id; undefined when it is too old or from before a restart of the daemon. */
  eventsSince(id: string): readonly ChangeEvent[] | undefined;
  /** Id of the newest event. */
  lastEventId(): string;
  /**
   * Rises with each change of a template, replica or node, on which the result of `resolve`
   * depends.
   */
  resolveRevision(): number;
}

export interface Commands extends SandboxCommands, VolumeCommands {
  /**
   * Creates a template from a prepared request and an existing root filesystem. Resolves when its
   * job has ended; the job continues if the caller disconnects.
   * @throws AppError invalid_request, template_already_exists, artifact_not_found,
   *   artifact_not_ready, no_template_nodes, daemon_draining, no_quorum; the error of its job
   */
  createTemplate(request: CreateTemplateRequest, context: CallContext): Promise<TemplateInfo>;
  /**
   * @throws AppError invalid_request, invalid_image_reference, no_template_nodes, daemon_draining
   */
  createFromImage(request: CreateFromImageRequest, context: CallContext): Promise<JobInfo>;
  /**
   * Makes a template from an image or template and steps. A newer build of the same name cancels
   * the one before.
   * @param job a job of `reserveBuild`, which then gets its steps
   * @throws AppError invalid_request, invalid_image_reference, template_not_found,
   *   driver_unsupported, no_template_nodes, daemon_draining, job_not_found, job_not_active
   */
  buildTemplate(
    request: BuildTemplateRequest,
    context: CallContext,
    job?: string,
  ): Promise<JobInfo>;
  /** Creates the job of a build whose request is still to come. @throws AppError no_quorum */
  reserveBuild(context: CallContext, about?: ReservedBuild): Promise<JobInfo>;
  /**
   * Rebuilds replicas. The existing ones serve until the new ones are READY.
   * @throws AppError template_not_found, template_attempt_in_progress, redo_not_allowed,
   *   no_failed_template_replicas, no_template_nodes, invalid_request, daemon_draining, no_quorum
   */
  redoTemplate(id: string, request: RedoRequest, context: CallContext): Promise<JobInfo>;
  /**
   * Makes a template from a running sandbox on any node. The job continues if the caller
   * disconnects. A request with the same id and content gets the same job.
   * @throws AppError sandbox_not_found, peer_unreachable, storage_not_writable, invalid_request,
   *   request_id_conflict, snapshot_operation_in_progress, no_template_nodes, no_quorum
   */
  commitSandbox(request: CommitTemplateRequest, context: CallContext): Promise<JobInfo>;
  /** @throws AppError job_not_found, job_not_active */
  cancelJob(id: string, context: CallContext): Promise<JobInfo>;
  /**
   * Deletes a template, or the snapshot with that id under the rules for snapshots.
   * @param options.force also cancels jobs that are still building it; never overrides running
   * sandboxes
   * @throws AppError template_not_found, template_in_use, snapshot_in_use, template_protected,
   *   template_attempt_in_progress, peer_unreachable, no_quorum
   */
  deleteTemplate(
    id: string,
    options: { force?: boolean },
    context: CallContext,
  ): Promise<{ template_id: string }>;
  /**
   * Points the tag to that template; with an expected target only if it points there now.
   * @throws AppError invalid_request, template_not_found, template_has_no_ready_replica,
   *   tag_moved, no_quorum
   */
  promoteTag(name: string, request: PromoteTagRequest, context: CallContext): Promise<TagRecord>;
  /**
   * Points the tag to its previous target. A second rollback undoes the first.
   * @throws AppError tag_not_found, tag_moved, tag_has_no_history, template_not_found, no_quorum
   */
  rollbackTag(name: string, request: RollbackTagRequest, context: CallContext): Promise<TagRecord>;
  /** Deletes the tag, but not its templates. @throws AppError tag_not_found, no_quorum */
  deleteTag(name: string, context: CallContext): Promise<void>;
  /**
   * Changes the display name; a blank one removes it.
   * @throws AppError invalid_request, template_not_found, name_taken,
   *   template_attempt_in_progress, no_quorum
   */
  renameTemplate(id: string, name: string, context: CallContext): Promise<TemplateInfo>;
  /** @throws AppError template_not_found, template_attempt_in_progress, no_quorum */
  labelTemplate(
    id: string,
    request: LabelTemplateRequest,
    context: CallContext,
  ): Promise<TemplateInfo>;
  /**
   * Protects a template or snapshot from deletion, or ends the protection.
   * @throws AppError template_not_found, template_attempt_in_progress, no_quorum
   */
  protectTemplate(id: string, isProtected: boolean, context: CallContext): Promise<TemplateInfo>;
  /** Chooses the replica for a sandbox. Answered from memory, because every start waits for it. */
  resolve(request: SandboxRequest): ResolveResult;
  /**
   * Freezes a running sandbox on any node. Resolves when the snapshot is READY; the operation
   * continues if the caller disconnects.
   * @throws AppError sandbox_not_found, storage_not_writable, request_id_conflict,
   *   snapshot_operation_in_progress, snapshot_failed, job_deadline_exceeded, peer_unreachable
   */
  createSnapshot(
    sandboxId: string,
    request: CreateSnapshotRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Returns a sandbox to one of its own snapshots. If that fails, the sandbox continues as it was.
   * @throws AppError as createSnapshot; snapshot_not_found, snapshot_deleting, snapshot_foreign,
   *   wrong_status, template_has_no_ready_replica, restore_failed
   */
  rollbackSandbox(
    sandboxId: string,
    request: RollbackRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Copies a snapshot to other nodes, so that sandboxes can start from it there. Resolves when all
   * of them have it; the delivery continues if the caller disconnects.
   * @throws AppError before anything is copied: snapshot_not_found, snapshot_deleting,
   *   wrong_status, node_not_found, peer_unreachable, invalid_request, snapshot_incompatible,
   *   storage_not_writable, disk_space_low, template_has_no_ready_replica, request_id_conflict,
   *   snapshot_operation_in_progress; later: snapshot_not_delivered, job_deadline_exceeded
   */
  deliverSnapshot(
    id: string,
    request: DeliverSnapshotRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * @throws AppError snapshot_not_found, snapshot_in_use, template_protected,
   *   template_attempt_in_progress, request_id_conflict, peer_unreachable
   */
  deleteSnapshot(
    id: string,
    request: { readonly request_id?: string },
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Replaces the rules for what a running sandbox may reach.
   * @throws AppError invalid_request, sandbox_not_found, wrong_status, sandbox_unavailable,
   *   driver_unsupported
   */
  setSandboxNetwork(id: string, network: NetworkConfig, context: CallContext): Promise<SandboxInfo>;
  /**
   * Reports that a sandbox of a runtime outside of this daemon runs on that snapshot.
   * @throws AppError snapshot_not_found, snapshot_deleting, template_has_no_ready_replica,
   *   node_not_found, peer_unreachable
   */
  acquireRuntimeRef(request: AcquireRefRequest, context: CallContext): Promise<RuntimeRef>;
  /** @throws AppError peer_unreachable */
  releaseRuntimeRefs(sandboxId: string, reason: string, context: CallContext): Promise<number>;
  /** Reports all sandboxes that such a runtime found on this node, or why it could not look. */
  observeRuntimeRefs(observed: ObservedRefs, context: CallContext): Promise<void>;
  /** @throws AppError artifact_not_found, artifact_token_invalid, artifact_source_missing */
  openArtifact(
    id: string,
    token: string | undefined,
    range?: { start: number; end: number },
  ): Promise<{ info: ArtifactInfo; body: AsyncIterable<Uint8Array> }>;
  /**
   * Exports a READY template or snapshot, by id or name, as one file. The body must be read to its
   * end or returned. If it throws, the bundle is incomplete.
   * @throws AppError template_not_found, wrong_status, artifact_not_ready, artifact_source_missing,
   *   template_has_no_ready_replica: other nodes have it, and the message names them
   */
  exportBundle(
    idOrName: string,
    context: CallContext,
  ): Promise<{ manifest: BundleManifest; body: AsyncIterableIterator<Uint8Array> }>;
  /**
   * Imports a bundle from a stream, which is read to its end. Nothing becomes visible before
   * everything is verified, and a refused bundle leaves nothing behind.
   * @throws AppError bundle_invalid, bundle_untrusted, bundle_conflict, template_already_exists,
   *   driver_unavailable, disk_space_low, storage_not_writable, too_many_requests, no_quorum
   */
  importBundle(
    source: AsyncIterable<Uint8Array>,
    request: ImportRequest,
    context: CallContext,
  ): Promise<Imported>;
  /** Removes what is due now; `dryRun` only reports it. The report includes steps that failed. */
  collectGarbage(
    options: { dryRun: boolean; remove?: string },
    context: CallContext,
  ): Promise<GcReport>;
  /**
   * Deletes the templates that retention selects, with all checks of a deletion; `dryRun` only
   * reports them. The report includes templates that could not be deleted.
   * @param options.policy overrides the nodes' configuration
   */
  applyRetention(
    options: { dryRun: boolean; policy?: Partial<RetentionPolicy> },
    context: CallContext,
  ): Promise<RetentionReport>;
  /** @throws AppError artifact_not_found, wrong_status, no_quorum */
  undeleteArtifact(id: string, context: CallContext): Promise<ArtifactInfo>;
  /**
   * Evaluates the replicas of these nodes again, one node after the other.
   * @throws AppError invalid_request, node_not_found, peer_unreachable
   */
  rescanCompat(request: RescanCompatRequest, context: CallContext): Promise<CompatScan>;
  /**
   * Binds replicas of unknown versions to the versions that their nodes have now.
   * @throws AppError template_not_found, peer_unreachable
   */
  adoptCompatBaseline(id: string, context: CallContext): Promise<AdoptedCompat>;
  /**
   * Resumes the automatic rebuilding of stale replicas after a failure. @throws AppError no_quorum
   */
  resumeResnapshot(context: CallContext): Promise<ResnapshotView>;
  /** Turns a lone node into a cluster of one first. @throws AppError no_quorum */
  createJoinToken(request: CreateTokenRequest, context: CallContext): Promise<CreatedToken>;
  /** @throws AppError join_token_not_found, no_quorum, not_clustered */
  revokeJoinToken(tokenId: string, context: CallContext): Promise<void>;
  /**
   * Joins this node to the cluster that issued the token.
   * @throws AppError already_clustered, node_has_templates, data_would_be_lost, join_token_invalid,
   *   join_token_expired, join_token_used, cluster_mismatch, node_name_taken, clock_skew,
   *   peer_unreachable, no_quorum
   */
  joinCluster(request: JoinRequest, context: CallContext): Promise<ClusterView>;
  /**
   * Connects to a member at an address that this node does not know yet. If all members have moved,
   * one such connection from each is enough for them to find each other.
   * @throws AppError not_clustered, invalid_request, peer_unreachable, cluster_mismatch,
   *   not_a_member, node_removed
   */
  connectMember(request: ConnectRequest, context: CallContext): Promise<Connected>;
  /**
   * Hands over this node's duties and leaves. Afterwards it is a lone node that keeps only its
   * snapshots of sandboxes. The last member keeps the records and everything it holds.
   * @param options.force also without a quorum, if the others are gone for good; keeps all data
   * @param options.accept_data_loss the others may lose data that only this node has
   * @throws AppError not_clustered, no_quorum, data_would_be_lost
   */
  leaveCluster(
    options: { force?: boolean; accept_data_loss?: boolean },
    context: CallContext,
  ): Promise<void>;
  /**
   * Removes a member, whether it is running or not.
   * @param options.accept_data_loss also if only that node has some data
   * @throws AppError node_not_found, no_quorum, data_would_be_lost
   */
  removeNode(
    nodeId: string,
    options: { accept_data_loss?: boolean },
    context: CallContext,
  ): Promise<void>;
  /** @throws AppError node_not_found, no_quorum */
  drainNode(nodeId: string, drained: boolean, context: CallContext): Promise<void>;
  /**
   * Creates an access token, whose secret is only in the answer.
   * @throws AppError access_token_name_taken, no_quorum
   */
  createAccessToken(
    request: CreateAccessTokenRequest,
    context: CallContext,
  ): Promise<CreatedAccessToken>;
  /** @throws AppError access_token_not_found, no_quorum */
  revokeAccessToken(idOrName: string, context: CallContext): Promise<void>;
  /**
   * Deletes all access tokens, so that the cluster is as before the first one.
   * @throws AppError no_quorum
   */
  resetAccessTokens(context: CallContext): Promise<void>;
  /** The download token, for callers that may hand it out. */
  artifactToken(id: string): string;
}
