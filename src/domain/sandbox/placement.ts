/**
 * Chooses the node for a new sandbox, in two steps: `sampleNodes` draws random nodes that fit,
 * and `leastLoaded` picks one of them. Every node schedules by itself. If all of them took the best
 * node of the cluster, they would overrun it before any of them noticed.
 */
import { z } from "zod";
import { describeUnrun } from "../base/architectures.ts";
import type { Random } from "../base/effects.ts";
import { AppError, type ErrorCode } from "../base/errors.ts";
import { TOO_OLD_REASON } from "../cluster/releases.ts";
import {
  capabilityAction,
  type DriverCapabilities,
  type DriverCapability,
} from "../guest/driver/capabilities.ts";
import { bootHint, deliverHint } from "../template/resolve.ts";

type Labels = Readonly<Record<string, string>>;

/** What the scheduling node knows about a member without asking it. */
export interface Candidate {
  readonly nodeId: string;
  readonly isHealthy: boolean;
  readonly isDrained: boolean;
  readonly labels: Labels;
  readonly capabilities: DriverCapabilities;
  /** The sandbox's architecture, if the node does not run it. */
  readonly lacksArchitecture?: string | undefined;
  /** See `isTooOld`. */
  readonly isTooOld?: boolean;
  /** See `findProjectRefusal`. */
  readonly projectRefusal?: string | undefined;
  /** The node prefers another architecture than the sandbox's. */
  readonly isEmulated?: boolean;
  /** The node would run the sandbox without KVM, which another member has. */
  readonly yieldsToKvm?: boolean;
  readonly waitsForKvm?: boolean;
  /** Its replica of the sandbox's template or snapshot. */
  readonly replica: "ready" | "stale" | "none";
  /** The template is on demand, and the node would first have to make its replica. */
  readonly isCold: boolean;
  /** It has refused a sandbox lately, is short of disk space, or would start from the image. */
  readonly isTroubled: boolean;
}

export interface PlacementNeeds {
  readonly capabilities: readonly DriverCapability[];
  readonly isOfProject?: boolean;
  /** Labels that the node must have, with these values. */
  readonly labels: Labels;
  /** The node that the request names, or that has its volumes. */
  readonly nodeId?: string | undefined;
  /** The only nodes that may start the sandbox. */
  readonly among?: readonly string[] | undefined;
}

interface Filter {
  readonly passes: (node: Candidate, needs: PlacementNeeds) => boolean;
  readonly code: ErrorCode;
  /** Follows the node's id. */
  readonly reason: (node: Candidate, needs: PlacementNeeds) => string;
}

/** Runs for each node of the cluster, so it allocates nothing. */
function missingLabel({ labels }: Candidate, needs: PlacementNeeds): string | undefined {
  for (const key in needs.labels) if (labels[key] !== needs.labels[key]) return key;
  return undefined;
}

const missingCapability = (node: Candidate, needs: PlacementNeeds) =>
  needs.capabilities.find((name) => !node.capabilities[name]);

/** Lasting obstacles come first, so the node that fails last says whether a retry can help. */
const FILTERS: readonly Filter[] = [
  {
    passes: (node) => node.lacksArchitecture === undefined,
    code: "template_has_no_ready_replica",
    reason: (node) => describeUnrun(node.lacksArchitecture ?? ""),
  },
  {
    passes: (node, needs) => missingLabel(node, needs) === undefined,
    code: "node_not_found",
    reason(node, needs) {
      const key = missingLabel(node, needs) ?? "";
      return `lacks the label ${key}=${needs.labels[key] ?? ""}`;
    },
  },
  {
    passes: (node, needs) => missingCapability(node, needs) === undefined,
    code: "driver_unsupported",
    reason: (node, needs) =>
      `has a driver that cannot ${capabilityAction(missingCapability(node, needs) ?? "runsGuests")}`,
  },
  {
    passes: (node, needs) => needs.isOfProject !== true || node.projectRefusal === undefined,
    code: "driver_unsupported",
    reason: (node) => node.projectRefusal ?? "",
  },
  {
    passes: ({ replica }) => replica !== "none",
    code: "template_has_no_ready_replica",
    reason: () => "has no ready replica",
  },
  {
    passes: ({ replica }, { capabilities }) =>
      replica !== "stale" || capabilities.includes("bootSnapshot"),
    code: "template_stale_needs_redo",
    reason: () => "has a stale replica, whose memory cannot run there",
  },
  { passes: ({ isHealthy }) => isHealthy, code: "peer_unreachable", reason: () => "is down" },
  {
    passes: ({ isTooOld }) => isTooOld !== true,
    code: "upgrade_incomplete",
    reason: () => TOO_OLD_REASON,
  },
  {
    passes: ({ waitsForKvm }) => waitsForKvm !== true,
    code: "driver_unavailable",
    reason: () => "waits for KVM",
  },
  { passes: ({ isDrained }) => !isDrained, code: "no_capacity", reason: () => "is drained" },
];

const isWanted = (node: Candidate, { nodeId, among }: PlacementNeeds): boolean =>
  (nodeId === undefined || nodeId === node.nodeId) && (among?.includes(node.nodeId) ?? true);

export const fitsNode = (node: Candidate, needs: PlacementNeeds): boolean =>
  isWanted(node, needs) && FILTERS.every(({ passes }) => passes(node, needs));

/** Nodes of a higher tier get sandboxes only when no node of a lower tier is left. */
function findTier(node: Candidate): number {
  const { isEmulated, isTroubled, isCold, capabilities } = node;
  if (isEmulated === true) return 3;
  if (node.yieldsToKvm === true) return 2;
  const mustDownload = isCold && !capabilities.onDemand;
  return isTroubled || mustDownload ? 1 : 0;
}

/** Bytes of randomness that are fetched at once: a call for each draw would dominate the time. */
const RANDOM_BYTES = 256;

/** Returns a function that draws a whole number below its argument. */
function createDraw(random: Pick<Random, "bytes">): (limit: number) => number {
  let bytes: Uint8Array = new Uint8Array(0);
  let at = 0;
  return (limit) => {
    if (at >= bytes.length) [bytes, at] = [random.bytes(RANDOM_BYTES), 0];
    let value = 0;
    for (const end = at + 4; at < end; at++) value = value * 256 + (bytes[at] ?? 0);
    return value % limit;
  };
}

export interface SampleInput {
  readonly nodeIds: readonly string[];
  /** Undefined for a node that is out of the question. Called only for the nodes that are drawn. */
  readonly describe: (nodeId: string) => Candidate | undefined;
  readonly needs: PlacementNeeds;
  readonly count: number;
  readonly random: Pick<Random, "bytes">;
}

/**
 * Draws up to `count` different nodes that fit, all of the lowest tier that has any. Cold nodes
 * fill what is left, and one is always among them: the few nodes that have an image's chunks must
 * not get all its sandboxes.
 */
export function sampleNodes({ nodeIds, describe, needs, count, random }: SampleInput): Candidate[] {
  const left = needs.nodeId === undefined ? [...(needs.among ?? nodeIds)] : [needs.nodeId];
  const draw = createDraw(random);
  let sample: Candidate[] = [];
  let cold: Candidate[] = [];
  let bestTier = Infinity;
  while (left.length > 0 && (bestTier > 0 || sample.length < count)) {
    const at = left.length === 1 ? 0 : draw(left.length);
    const node = describe(left[at] ?? "");
    left[at] = left.at(-1) ?? "";
    left.pop();
    if (node === undefined || findTier(node) > bestTier || !fitsNode(node, needs)) continue;
    if (findTier(node) < bestTier) [sample, cold, bestTier] = [[], [], findTier(node)];
    const drawn = node.isCold ? cold : sample;
    if (drawn.length < count) drawn.push(node);
  }
  return [...sample, ...cold.slice(0, Math.max(1, count - sample.length))];
}

const amount = z.number().nonnegative();

/** What a node reports just before it may be chosen. */
export const nodeLoadSchema = z.object({
  cpu_count: z.number().positive(),
  /** The host's load average of the last minute. */
  busy_cpus: amount,
  /** Virtual processors of its running sandboxes. */
  vcpus: amount,
  /** Starts under way. */
  starting: amount,
  memory_bytes: amount,
  /** Memory that sandboxes can still get. */
  free_bytes: amount,
  /** Further memory that they can get, because idle sandboxes would sleep for them. */
  reclaimable_bytes: amount.optional(),
  /** Memory that a sandbox of the template is expected to take. */
  needed_bytes: amount,
});
export type NodeLoad = z.infer<typeof nodeLoadSchema>;

/** Adds starts that were sent to the node after it had reported. */
export const withStarts = (load: NodeLoad, count: number): NodeLoad => {
  const { reclaimable_bytes: reclaimable = 0 } = load;
  const left = load.free_bytes - count * load.needed_bytes;
  return {
    ...load,
    starting: load.starting + count,
    free_bytes: Math.max(0, left),
    ...(reclaimable > 0 ? { reclaimable_bytes: Math.max(0, reclaimable + Math.min(0, left)) } : {}),
  };
};

export const hasMemory = (load: NodeLoad): boolean =>
  load.free_bytes + (load.reclaimable_bytes ?? 0) >= load.needed_bytes;

/** A start keeps a processor busy, which most running sandboxes don't. */
const START_WEIGHT = 2;
/** A cold node wins only if the others have this much more work for each processor. */
const COLD_WEIGHT = 2;
/** A start must wait for memory that is reclaimed, so free memory counts for more. */
const RECLAIMABLE_WEIGHT = 0.1;

/**
 * Work for each processor, divided by the share of memory that is free. Of two equal hosts, the one
 * with half the free memory gets half the work.
 */
function cost(load: NodeLoad, isCold: boolean): number {
  const work = load.vcpus + load.busy_cpus + (load.starting + 1) * START_WEIGHT;
  const bytes = load.free_bytes + (load.reclaimable_bytes ?? 0) * RECLAIMABLE_WEIGHT;
  return (
    (work / load.cpu_count + (isCold ? COLD_WEIGHT : 0)) / Math.min(1, bytes / load.memory_bytes)
  );
}

/** Picks the node with the lowest cost among those that have the memory. The first wins a tie. */
export function leastLoaded(
  loads: ReadonlyMap<string, NodeLoad>,
  cold: ReadonlySet<string> = new Set(),
): string | undefined {
  let best: { nodeId: string; cost: number } | undefined;
  for (const [nodeId, load] of loads) {
    if (!hasMemory(load)) continue;
    const own = cost(load, cold.has(nodeId));
    if (best === undefined || own < best.cost) best = { nodeId, cost: own };
  }
  return best?.nodeId;
}

/** Nodes that an error names. */
const MAX_NAMED = 5;

/**
 * Explains why no node has started the sandbox. The code is that of the node that came closest.
 * @param refusals the errors of nodes that were tried
 */
export function placementError(
  templateId: string,
  nodes: readonly Candidate[],
  needs: PlacementNeeds,
  refusals: ReadonlyMap<string, AppError>,
): AppError {
  const obstacles = nodes
    .filter((node) => isWanted(node, needs))
    .map((node) => {
      const at = FILTERS.findIndex(({ passes }) => !passes(node, needs));
      const filter = FILTERS[at];
      const refusal = refusals.get(node.nodeId);
      if (filter !== undefined) {
        const text = `node ${node.nodeId} ${filter.reason(node, needs)}`;
        const canBoot =
          filter.code === "template_stale_needs_redo" && node.capabilities.bootSnapshot;
        const meta = canBoot ? { hint: bootHint(templateId) } : {};
        return { rank: at, error: new AppError(filter.code, text, { meta }), text };
      }
      const error = refusal ?? new AppError("no_capacity", `node ${node.nodeId} was not ready`);
      const isNamed = error.message.includes(node.nodeId);
      const text = isNamed ? error.message : `node ${node.nodeId}: ${error.message}`;
      // A full node makes room by itself, so clients should retry in any case.
      return { rank: FILTERS.length + (error.code === "no_capacity" ? 1 : 0), error, text };
    })
    .sort((a, b) => b.rank - a.rank);
  const [closest] = obstacles;
  if (closest === undefined) {
    return new AppError("node_not_found", `node ${JSON.stringify(needs.nodeId ?? "")} not found`);
  }
  if (obstacles.length === 1 && closest.rank >= FILTERS.length) return closest.error;
  const texts = obstacles.slice(0, MAX_NAMED).map(({ text }) => text);
  const more = obstacles.length > MAX_NAMED ? `; and ${obstacles.length - MAX_NAMED} more` : "";
  const message = `cannot start a sandbox of ${templateId}: ${texts.join("; ")}${more}`;
  const lacking = nodes.find(
    (node) => node.replica === "none" && fitsNode({ ...node, replica: "ready" }, needs),
  );
  // Only a running node can deliver its snapshot.
  const canDeliver =
    templateId.startsWith("snap-") &&
    nodes.some((node) => node.replica !== "none" && node.isHealthy);
  const advice = canDeliver && lacking && { hint: deliverHint(templateId, lacking.nodeId) };
  return new AppError(closest.error.code, message, { meta: { ...advice, ...closest.error.meta } });
}
