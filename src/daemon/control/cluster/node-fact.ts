/**
 * Publishes this node's fact (address, versions, capacity, disk) at the start and when it changes.
 */
import {
  type AuditHead,
  type BucketFact,
  DEFAULT_ARCHITECTURE,
  FEATURES,
  type HostIsolation,
  type NodeFact,
  RECORD_LEVEL,
  type RuntimeDriver,
  WIRE,
  formatCapabilities,
  sortKeys,
  timestampNow,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskMeter } from "../disk/meter.ts";
import { isInSync, type AgreementDeps } from "../records/agreement.ts";
import type { createCoverage } from "../replicas/coverage.ts";

export interface NodeFactDeps extends AgreementDeps, NodeDeps<"clock" | "log" | "facts" | "nodes"> {
  readonly driver: RuntimeDriver;
  /** Reason why this driver was chosen. */
  readonly driverDetail: () => string;
  /** Reason why the driver does not respond, or undefined. */
  readonly driverFailure?: () => string | undefined;
  readonly diagnoseKvm?: (() => NodeFact["kvm_diagnosis"]) | undefined;
  /** Whether the node's rules let guests connect to an API that needs no token. */
  readonly isApiExposed?: () => boolean;
  readonly meter: Pick<DiskMeter, "measure">;
  readonly version: string;
  readonly dataId?: string | undefined;
  readonly nodeIp: string;
  readonly address: () => string;
  /** When the certificate of the API expires, if it has one. */
  readonly certificateEnd?: () => number | undefined;
  readonly bucket?: (() => BucketFact) | undefined;
  readonly listBases?: (() => NodeFact["base_snapshots"]) | undefined;
  readonly labels?: Readonly<Record<string, string>>;
  readonly architectures: readonly string[];
  readonly cpuCount: number;
  readonly memoryBytes: number;
  readonly describeMemoryLimit?: (() => HostIsolation["memory_limit"]) | undefined;
  /** Pause between stale replicas that are made again; 0 disables it. */
  readonly resnapshotIntervalMs: number;
  readonly retention: NonNullable<NodeFact["retention_rule"]>;
  readonly unpublishedAddresses: () => readonly string[];
  /** End of this node's audit trail, for others to note. */
  readonly auditHead: () => Promise<AuditHead | undefined>;
  readonly coverage: ReturnType<typeof createCoverage>;
}

/**
 * Free space is published again when it has changed by this share of the disk, or when the mode has
 * changed.
 */
const SPACE_STEP = 0.02;

/**
 * Returns the parts of the fact whose changes are published at once. Small changes of free space
 * are not among them.
 */
function essence(fact: NodeFact): string {
  const { mode, last_error, total_bytes } = fact.storage;
  return JSON.stringify(sortKeys({ ...fact, storage: { mode, last_error, total_bytes } }));
}

const hasMoved = (fact: NodeFact, last: NodeFact): boolean =>
  Math.abs(fact.storage.free_bytes - last.storage.free_bytes) >
  SPACE_STEP * fact.storage.total_bytes;

/**
 * @returns a function that reads this node's state, publishes its fact if more than small disk
 * changes have happened, and returns the current fact. An idle cluster thus sends nothing.
 */
export function createNodeFact(deps: NodeFactDeps): () => Promise<NodeFact> {
  const startedAt = timestampNow(deps.clock);
  const { facts, labels = {} } = deps;
  return async () => {
    const { extra, ...versions } = await deps.driver.versions();
    const last = facts.get("node", facts.nodeId);
    const driver_error = deps.driverFailure?.();
    const kvm_diagnosis = deps.diagnoseKvm?.();
    const isolation = deps.driver.isolation?.();
    const exposed = deps.isApiExposed?.() === true ? { reaches_open_api: true } : {};
    const memory_limit = deps.describeMemoryLimit?.();
    const limited = memory_limit && { memory_limit };
    const p2p_addresses = [...deps.unpublishedAddresses()];
    const end = deps.certificateEnd?.();
    const base_snapshots = deps.listBases?.() ?? [];
    const audit_head = await deps.auditHead();
    const fact: NodeFact = {
      node_id: facts.nodeId,
      ...(deps.dataId !== undefined && { data_id: deps.dataId }),
      node_ip: deps.nodeIp,
      address: deps.address(),
      instance_type: "cubebox",
      version: deps.version,
      started_at: startedAt,
      healthy: true,
      drained: false,
      ...(Object.keys(labels).length === 0 ? {} : { labels }),
      ...(deps.architectures.join() !== DEFAULT_ARCHITECTURE && {
        architectures: [...deps.architectures],
      }),
      driver: deps.driver.name,
      driver_capabilities: formatCapabilities(deps.driver.capabilities),
      driver_detail: deps.driverDetail(),
      ...(driver_error === undefined ? {} : { driver_error }),
      ...(kvm_diagnosis && { kvm_diagnosis }),
      ...(isolation === undefined ? {} : { isolation: { ...isolation, ...exposed, ...limited } }),
      ...versions,
      versions_extra: { ...extra },
      ...(deps.resnapshotIntervalMs > 0
        ? { resnapshot_interval_ms: deps.resnapshotIntervalMs }
        : {}),
      retention_rule: deps.retention,
      ...(p2p_addresses.length === 0 ? {} : { p2p_addresses }),
      ...(end === undefined ? {} : { certificate_ends_at: new Date(end).toISOString() }),
      ...(audit_head === undefined ? {} : { audit_head }),
      ...(deps.bucket && { bucket: deps.bucket() }),
      ...(base_snapshots.length > 0 && { base_snapshots }),
      wire: WIRE,
      features: [...FEATURES],
      record_level: RECORD_LEVEL,
      // Once a node has had all templates, it does not count as new again when it lacks one.
      warm: last?.warm === true || hasAllReplicas(deps),
      cpu_count: deps.cpuCount,
      memory_bytes: deps.memoryBytes,
      storage: await deps.meter.measure(),
    };
    if (last === undefined || essence(last) !== essence(fact) || hasMoved(fact, last)) {
      await facts.put("node", fact.node_id, fact);
    }
    return fact;
  };
}

/** A node that is not in sync with its cluster does not know yet which templates it should hold. */
function hasAllReplicas({ coverage, nodes, cluster }: NodeFactDeps): boolean {
  if (!isInSync({ cluster }) || !nodes.all().some((node) => node.node_id === nodes.self))
    return false;
  const { ready = 0, wanted = 0 } = coverage.read().get(nodes.self) ?? {};
  return !coverage.isBehind() && ready >= wanted;
}
