/**
 * What the daemon offers to the HTTP routes, the page and the tests: one service for each noun.
 * Reads of the replicated state come from memory; only logs and files need the disk.
 */
import type { AccessTokenService } from "./access-token-service.ts";
import type { ArtifactService } from "./artifact-service.ts";
import type { AuditService } from "./audit-service.ts";
import type { BundleService } from "./bundle-service.ts";
import type { ClusterService } from "./cluster-service.ts";
import type { CompatService } from "./compat-service.ts";
import type { EventService } from "./event-service.ts";
import type { HistoryService } from "./history-service.ts";
import type { JobService } from "./job-service.ts";
import type { NetworkService } from "./network-service.ts";
import type { NodeService } from "./node-service.ts";
import type { ProjectService } from "./project-service.ts";
import type { PruningService } from "./pruning-service.ts";
import type { RefService } from "./ref-service.ts";
import type { RetentionService } from "./retention-service.ts";
import type { SandboxService } from "./sandbox-service.ts";
import type { SecretService } from "./secret-service.ts";
import type { SnapshotService } from "./snapshot-service.ts";
import type { StatusService } from "./status-service.ts";
import type { StorageService } from "./storage-service.ts";
import type { TagService } from "./tag-service.ts";
import type { TemplateService } from "./template-service.ts";
import type { UsageService } from "./usage-service.ts";
import type { VolumeService } from "./volume-service.ts";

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
