/**
 * What the daemon offers to the HTTP routes, the page and the tests: one service for each noun.
 * Reads of the replicated state come from memory; only logs and files need the disk. The larger
 * services have files of their own.
 */
import type { ArtifactService } from "./artifact-service.ts";
import type { BundleService } from "./bundle-service.ts";
import type { ClusterService } from "./cluster-service.ts";
import type { CompatService } from "./compat-service.ts";
import type { JobService } from "./job-service.ts";
import type { NetworkService } from "./network-service.ts";
import type { ProjectService } from "./project-service.ts";
import type { SandboxService } from "./sandbox-service.ts";
import type { SnapshotService } from "./snapshot-service.ts";
import type { TemplateService } from "./template-service.ts";
import type { VolumeService } from "./volume-service.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { StorageList } from "../node/storage-status.ts";
import type { TemplateDisk } from "../node/template-disk.ts";
import type { QuotaStatus } from "../access/quota.ts";
import type { UsageReport, UsageRequest } from "../access/usage.ts";
import type { AuditPage, AuditReport, AuditRequest } from "../access/audit.ts";
import type { CallContext } from "../access/call-context.ts";
import type { BuildCache, PruneReport, PruneRequest } from "../maintenance/pruning.ts";
import type { ChangeEvent } from "../base/event.ts";
import type { RetentionPolicy, RetentionReport } from "../template/retention.ts";
import type { History, HistoryRange, NodeUseList } from "../node/history.ts";
import type {
  CreateSecretRequest,
  SecretInfo,
  SecretUsers,
  UpdateSecretRequest,
} from "../guest/egress/secret.ts";
import type {
  AccessToken,
  AccessTokenList,
  CreateAccessTokenRequest,
  CreatedAccessToken,
} from "../access/access-token.ts";
import type { RuntimeRefList, Page, PageRequest, Overview } from "../records/responses.ts";
import type { AcquireRefRequest, ObservedRefs, RuntimeRef } from "../records/runtime-ref.ts";
import type { PromoteTagRequest, RollbackTagRequest, TagRecord } from "../records/tag.ts";
import type { Finding } from "../maintenance/finding.ts";
import type { SecretKeyStatus } from "../maintenance/secret-key-findings.ts";
import type { WorkQueueStatus } from "../maintenance/work-findings.ts";

/** The facts that nodes publish about themselves. */
export interface NodeService {
  list(): readonly NodeFact[];
  /** Finds a node by id or address; `self` is this node. @throws AppError node_not_found */
  get(id: string): NodeFact;
}

/** The disks of all nodes. */
export interface StorageService {
  /** Lists all nodes, after querying those whose state is old or unknown, or all with `force`. */
  refresh(options: { force: boolean }): Promise<StorageList>;
  /**
   * Lists all nodes as of the last seconds, with their data folders. A node that is down keeps its
   * last report. With `force`, no node reuses a measurement.
   */
  measure(options: { force: boolean }): Promise<StorageList>;
  /** Measures a template on the nodes of its replicas. @throws AppError template_not_found */
  measureTemplate(idOrName: string, options: { withFreed: boolean }): Promise<TemplateDisk>;
}

/** What projects use now, and what they have consumed. */
export interface UsageService {
  /** The project's limits, and its use of each on all nodes. @throws AppError project_not_found */
  quota(project: string): Promise<QuotaStatus>;
  /** Also covers deleted projects. @throws AppError invalid_request */
  report(request: UsageRequest): Promise<UsageReport>;
}

/** The audit trails of all nodes. */
export interface AuditService {
  /**
   * Searches the audit trails of all nodes, or of one.
   * @throws AppError node_not_found
   */
  search(request: AuditRequest): Promise<AuditPage>;
  /** Checks the audit trails of all nodes, or of one. @throws AppError node_not_found */
  verify(nodeId?: string): Promise<AuditReport>;
}

/** Frees space at once. Both methods are limited to the caller's project. */
export interface PruningService {
  listBuildCache(context: CallContext): Promise<BuildCache>;
  /**
   * Deletes what the request names, and removes its files from all nodes. A caller without a
   * project also ends the grace period of all other unreferenced artifacts.
   * @throws AppError no_quorum
   */
  prune(request: PruneRequest, context: CallContext): Promise<PruneReport>;
}

/** Changes of the state, in the order in which this node saw them. */
export interface EventService {
  /** Calls the listener for every later change, in order. */
  subscribe(listener: (event: ChangeEvent) => void): () => void;
  /**
   * Events after that id; undefined when it is too old or from before a restart of the daemon.
   * @param project the reader's project: events that it cannot see may then be missing
   */
  since(id: string, project?: string): readonly ChangeEvent[] | undefined;
  /** Id of the newest event. */
  lastId(): string;
}

/** Deletes old and unused templates. */
export interface RetentionService {
  /**
   * Deletes the templates that retention selects, with all checks of a deletion; `dryRun` only
   * reports them. The report includes templates that could not be deleted.
   * @param options.policy overrides the nodes' configuration
   */
  apply(
    options: { dryRun: boolean; policy?: Partial<RetentionPolicy> },
    context: CallContext,
  ): Promise<RetentionReport>;
}

export interface HistoryRequest {
  readonly range: HistoryRange;
  /** Only this node. Default: the sum of all nodes. */
  readonly node?: string | undefined;
  /** Only this project's running sandboxes. Default: whole hosts. */
  readonly project?: string | undefined;
}

/** The use of processors, memory and disk over the last hour and day. */
export interface HistoryService {
  /** What each node uses now. */
  latest(): Promise<NodeUseList>;
  /** @throws AppError node_not_found, project_not_found */
  read(request: HistoryRequest): Promise<History>;
  /**
   * The history of a sandbox of this node, with its time on other nodes.
   * @throws AppError sandbox_not_found
   */
  ofSandbox(idOrName: string, range: HistoryRange): Promise<History>;
}

/** Secrets, which requests name by `[PROJECT/]NAME` or by id. No method returns a value. */
export interface SecretService {
  /** @param project only those of this project */
  list(project?: string): readonly SecretInfo[];
  /** @throws AppError secret_not_found */
  get(name: string): Promise<SecretInfo>;
  /** Lists the sandboxes of all nodes that use the secret. @throws AppError secret_not_found */
  listUsers(name: string): Promise<SecretUsers>;
  /** @throws AppError invalid_request, secret_already_exists, quota_exceeded */
  create(request: CreateSecretRequest, context: CallContext): Promise<SecretInfo>;
  /** @throws AppError invalid_request, secret_not_found, secret_key_missing */
  update(name: string, request: UpdateSecretRequest): Promise<SecretInfo>;
  /** @throws AppError secret_not_found */
  delete(name: string): Promise<void>;
}

/** Access tokens of the API. */
export interface AccessTokenService {
  /** Access tokens, newest first, without their secrets. */
  list(): AccessTokenList;
  /** Finds the token that a revocation by this id or name means. */
  lookUp(idOrName: string): Pick<AccessToken, "token_id" | "name"> | undefined;
  /**
   * Creates an access token, whose secret is only in the response.
   * @throws AppError access_token_name_taken, no_quorum
   */
  create(request: CreateAccessTokenRequest, context: CallContext): Promise<CreatedAccessToken>;
  /** @throws AppError access_token_not_found, no_quorum */
  revoke(idOrName: string, context: CallContext): Promise<void>;
  /**
   * Deletes all access tokens, so that the cluster is as before the first one.
   * @throws AppError no_quorum
   */
  reset(context: CallContext): Promise<void>;
}

/** Runtime refs: which sandboxes use a template or snapshot. */
export interface RefService {
  /**
   * ACTIVE refs of a snapshot or template. Queries every node.
   * @param limit at most this many are listed, but all are counted
   * @throws AppError template_not_found
   */
  list(snapshotId: string, limit?: number): Promise<RuntimeRefList>;
  /** The sandbox's newest ACTIVE ref. @throws AppError runtime_ref_not_found */
  findBySandbox(sandboxId: string): Promise<RuntimeRef>;
  /**
   * Reports that a sandbox of a runtime outside of this daemon runs on that snapshot.
   * @throws AppError snapshot_not_found, snapshot_deleting, template_has_no_ready_replica,
   *   node_not_found, peer_unreachable
   */
  acquire(request: AcquireRefRequest, context: CallContext): Promise<RuntimeRef>;
  /** @throws AppError peer_unreachable */
  release(sandboxId: string, reason: string, context: CallContext): Promise<number>;
  /** Reports all sandboxes that such a runtime found on this node, or why its scan failed. */
  observe(observed: ObservedRefs, context: CallContext): Promise<void>;
}

export interface TagFilter extends PageRequest {
  /** Only this project's tags, and those of its own and of shared templates. */
  readonly visible_to?: string | undefined;
  /** Only tags whose bare name is this text, or continues it with a dash or a colon. */
  readonly stem?: string | undefined;
  /** Only tags that point to the template with this id, or have done so. */
  readonly template_id?: string | undefined;
}

/** Tags: names that point to a template, with their history. */
export interface TagService {
  /** Ordered by name. The tag of a project is named `PROJECT/NAME`, here and in all requests. */
  list(filter?: TagFilter): Page<TagRecord>;
  /** @throws AppError tag_not_found */
  get(name: string): TagRecord;
  /**
   * Points the tag to that template; with an expected target only if it points there now.
   * @throws AppError invalid_request, template_not_found, template_has_no_ready_replica,
   *   tag_moved, no_quorum
   */
  promote(name: string, request: PromoteTagRequest, context: CallContext): Promise<TagRecord>;
  /**
   * Points the tag to the latest of its earlier templates that exists and was not withdrawn by a
   * rollback. Fails with tag_moved if another request moves the tag at the same time.
   * @throws AppError tag_not_found, tag_moved, tag_has_no_history, template_has_no_ready_replica,
   *   no_quorum
   */
  rollback(name: string, request: RollbackTagRequest, context: CallContext): Promise<TagRecord>;
  /** Deletes the tag, but not its templates. @throws AppError tag_not_found, no_quorum */
  delete(name: string, context: CallContext): Promise<void>;
}

/** The summary of the node and its cluster. */
export interface StatusService {
  overview(): Overview;
  /** The queues of this node's background work. */
  readonly queues?: () => readonly WorkQueueStatus[];
  /** Reports the versions of QEMU and libslirp, and the sandboxes that run replaced programs. */
  readonly checkPrograms?: () => Promise<readonly Finding[]>;
  /** Checks the keys that encrypt the cluster's secrets. */
  readonly checkKeys?: () => Promise<readonly SecretKeyStatus[]>;
  /** Reports the templates that an upgrade has made private. */
  readonly checkSharing?: () => readonly Finding[];
  /** Checks the node's proxies, authorities and local ranges, and the way to the server of that URL. */
  readonly checkOutgoing?: (url?: string) => Promise<readonly Finding[]>;
  /**
   * Resolves when the overview, the cluster's view and the totals of compat include all changes.
   * With thousands of templates, their totals follow a change of a node over many turns. The wait
   * is limited to a few seconds.
   */
  readonly caughtUp?: () => Promise<unknown>;
}

export interface Services {
  readonly nodeId: string;
  readonly templates: TemplateService;
  readonly tags: TagService;
  readonly jobs: JobService;
  readonly artifacts: ArtifactService;
  readonly bundles: BundleService;
  readonly snapshots: SnapshotService;
  readonly sandboxes: SandboxService;
  readonly volumes: VolumeService;
  readonly networks: NetworkService;
  readonly secrets: SecretService;
  readonly refs: RefService;
  readonly compat: CompatService;
  readonly retention: RetentionService;
  readonly pruning: PruningService;
  readonly storage: StorageService;
  readonly nodes: NodeService;
  readonly cluster: ClusterService;
  readonly accessTokens: AccessTokenService;
  readonly projects: ProjectService;
  readonly usage: UsageService;
  readonly history: HistoryService;
  readonly audit: AuditService;
  readonly events: EventService;
  readonly status: StatusService;
}

type Noun = Exclude<keyof Services, "nodeId">;

/** Returns services whose members are looked up by `member` at each use. */
export function mapServices(
  services: Services,
  member: (noun: Noun, name: string | symbol) => unknown,
): Services {
  const { nodeId, ...byNoun } = services;
  const mapped = (Object.keys(byNoun) as Noun[]).map(
    (noun) => [noun, new Proxy({}, { get: (_target, name) => member(noun, name) })] as const,
  );
  return { nodeId, ...Object.fromEntries(mapped) } as Services;
}
