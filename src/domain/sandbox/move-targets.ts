/** Decides which nodes can take a sandbox or a volume, and explains why the others cannot. */
import { describeUnrun, runsArchitecture } from "../base/architectures.ts";
import { AppError, type ErrorCode } from "../base/errors.ts";
import { isTooOld, isUpgraded, tooOldText } from "../cluster/releases.ts";
import { capabilityAction, nodeCapabilities } from "../guest/driver/capabilities.ts";
import type { PublishedVersions } from "../guest/compat/compat.ts";
import { misfit } from "../guest/compat/frozen.ts";
import { waitsForKvm } from "../node/accelerator.ts";
import { findProjectRefusal } from "../node/isolation.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { inScope } from "../template/resolve.ts";

export interface MoveNeeds {
  /** The driver that has written the sandbox's files. Absent for a volume alone. */
  readonly driver?: string | undefined;
  /** Absent if there is no memory to resume. */
  readonly versions?: PublishedVersions | undefined;
  /** Absent for a volume alone, and if the node only has to keep the files. */
  readonly architecture?: string | undefined;
  readonly hasVolumes: boolean;
  /** A sandbox of the node needs the volume, so the node may be drained. */
  readonly isWanted?: boolean | undefined;
  readonly hasRestartPolicy?: boolean;
  readonly isOfProject?: boolean;
  readonly hidesLocalhost?: boolean | undefined;
  /** The labels that the sandbox's start has asked for. */
  readonly labels: Readonly<Record<string, string>>;
  /** The nodes that its template is limited to; empty for all. */
  readonly scope: readonly string[];
}

/** Lists the nodes to which a template is limited, also after a redo; empty for all nodes. */
export function templateScope(
  template: Pick<TemplateRecord, "kind" | "distribution_scope" | "desired_nodes"> | undefined,
): readonly string[] {
  // A snapshot's scope only says where its files are, and a sandbox takes along what it needs.
  if (template?.kind === "snapshot") return [];
  const { distribution_scope: scope = [], desired_nodes = [] } = template ?? {};
  return scope.length === 0 ? scope : [...scope, ...desired_nodes];
}

/** Returns undefined if the node's fact shows no obstacle. Lasting obstacles come first. */
export function findMoveObstacle(node: NodeFact, needs: MoveNeeds): AppError | undefined {
  const obstacle = (code: ErrorCode, text: string) =>
    new AppError(code, `node ${node.node_id} ${text}`);
  const capabilities = nodeCapabilities(node);
  for (const name of [
    "move",
    needs.hasVolumes && "volumes",
    needs.hasRestartPolicy && "restartPolicy",
  ] as const) {
    if (!name || capabilities[name]) continue;
    return obstacle("driver_unsupported", `has a driver that cannot ${capabilityAction(name)}`);
  }
  const { driver = node.driver, versions, labels, scope } = needs;
  if (driver !== node.driver) {
    return obstacle("snapshot_incompatible", `has the driver ${node.driver}, not ${driver}`);
  }
  if (needs.architecture !== undefined && !runsArchitecture(node, needs.architecture))
    return obstacle("snapshot_incompatible", describeUnrun(needs.architecture));
  const refusal =
    needs.isOfProject === true ? findProjectRefusal(node, needs.architecture) : undefined;
  if (refusal !== undefined) return obstacle("driver_unsupported", refusal);
  const why = versions && misfit({ ...versions, driver }, node);
  if (why !== undefined) return obstacle("snapshot_incompatible", `cannot resume it: ${why}`);
  const [key, value] = Object.entries(labels).find(([k, v]) => node.labels?.[k] !== v) ?? [];
  if (key !== undefined) return obstacle("node_not_found", `lacks the label ${key}=${value ?? ""}`);
  if (!inScope(node, scope)) {
    return obstacle("template_has_no_ready_replica", "is not among the nodes of its template");
  }
  if (!node.healthy) return obstacle("peer_unreachable", "is down");
  if (needs.architecture !== undefined && waitsForKvm(node, needs.architecture))
    return obstacle("driver_unavailable", "waits for KVM");
  // Such a member is not disconnected, and would drop the options and disks that it cannot read.
  if (isTooOld(node)) return new AppError("upgrade_incomplete", tooOldText(`node ${node.node_id}`));
  if (needs.hidesLocalhost === true && !isUpgraded(node))
    return obstacle("upgrade_incomplete", "is not upgraded, and would expose the guest's loopback");
  return node.drained && needs.isWanted !== true
    ? obstacle("no_capacity", "is drained")
    : undefined;
}

/** Obstacles that an error names. */
const MAX_NAMED = 5;

/**
 * Explains why nothing was moved. The code is that of the first obstacle that may pass, if any.
 * @param subject such as `sandbox web`
 */
export function noTargetError(subject: string, obstacles: readonly AppError[]): AppError {
  const sorted = obstacles.toSorted((a, b) => Number(b.row.retryable) - Number(a.row.retryable));
  const texts = sorted.slice(0, MAX_NAMED).map(({ message }) => message);
  if (sorted.length > MAX_NAMED) texts.push(`and ${sorted.length - MAX_NAMED} more`);
  const why = texts.length === 0 ? "there is no other node" : texts.join("; ");
  return new AppError(sorted[0]?.code ?? "node_not_found", `cannot move ${subject}: ${why}`);
}
