/** Describes members for the placement of a sandbox, from the facts that this node has. */
import {
  effectiveCompat,
  hasFeature,
  isWritable,
  nodeCapabilities,
  CLUSTER,
  startsOnDemand,
  isOfImage,
  type Candidate,
  type DriverCapabilities,
  type NodeFact,
  type ReplicaStatus,
} from "../../../domain/index.ts";
import type { Liveness, Members } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface CandidateDeps extends NodeDeps<"clock" | "catalog"> {
  readonly members: Pick<Members, "self" | "nodes" | "has" | "isDrained">;
  readonly liveness: Pick<Liveness, "isUp">;
}

/**
 * A node that fails every start has no sandboxes, and would win every comparison. So a node that
 * has failed comes last for this long.
 */
const AVOID_MS = 5_000;
const NO_LABELS = {};

/** Reads the catalog directly: `Nodes` copies each fact, which is too slow for 500 nodes. */
export class Candidates {
  readonly #deps: CandidateDeps;
  readonly #capabilities = new WeakMap<NodeFact, DriverCapabilities>();
  /** Values of the catalog never change, so a verdict holds for as long as both facts do. */
  readonly #verdicts = new WeakMap<NodeFact, WeakMap<ReplicaStatus, "ready" | "stale">>();
  /** Monotonic time until which a node comes last. */
  readonly #avoided = new Map<string, number>();

  constructor(deps: CandidateDeps) {
    this.#deps = deps;
  }

  nodeIds(): readonly string[] {
    return this.#deps.members.nodes();
  }

  /** Undefined unless the node is a member that has published its fact. */
  describe(nodeId: string, templateId: string): Candidate | undefined {
    const { catalog, members, liveness } = this.#deps;
    if (nodeId !== members.self && !members.has(nodeId)) return undefined;
    const fact = catalog.get(nodeId, "node", nodeId)?.value;
    if (fact === undefined) return undefined;
    const replica = catalog.get(nodeId, "replica", templateId)?.value;
    const verdict = replica?.status === "READY" ? this.#judge(replica, fact) : "none";
    const template = verdict === "ready" ? undefined : catalog.get(CLUSTER, "template", templateId);
    const isCold = template?.value !== undefined && startsOnDemand(template.value, fact);
    const capabilities = this.#capabilitiesOf(fact);
    const startsFromImage =
      verdict === "stale" &&
      !isCold &&
      capabilities.bootSnapshot &&
      template?.value !== undefined &&
      isOfImage(template.value);
    return {
      nodeId,
      isHealthy: fact.healthy && liveness.isUp(nodeId),
      isDrained: fact.drained || members.isDrained(nodeId),
      labels: fact.labels ?? NO_LABELS,
      capabilities,
      lacksContainers: !hasFeature(fact, "containers"),
      lacksIdleTimeouts: !hasFeature(fact, "idle_timeouts"),
      replica: isCold || startsFromImage ? "ready" : verdict,
      isCold,
      isTroubled:
        startsFromImage ||
        fact.driver_error !== undefined ||
        !isWritable(fact.storage.mode) ||
        this.#isAvoided(nodeId),
    };
  }

  all(templateId: string): Candidate[] {
    return this.nodeIds().flatMap((nodeId) => this.describe(nodeId, templateId) ?? []);
  }

  /** Call this when a node is full or silent, or has failed a start. */
  avoid(nodeId: string): void {
    this.#avoided.set(nodeId, this.#deps.clock.monotonic() + AVOID_MS);
  }

  #isAvoided(nodeId: string): boolean {
    const until = this.#avoided.get(nodeId);
    if (until === undefined) return false;
    if (this.#deps.clock.monotonic() < until) return true;
    this.#avoided.delete(nodeId);
    return false;
  }

  #judge(replica: ReplicaStatus, fact: NodeFact): "ready" | "stale" {
    const verdicts = this.#verdicts.get(fact);
    const known = verdicts?.get(replica);
    if (known !== undefined) return known;
    const verdict = effectiveCompat(replica, fact) === "STALE" ? "stale" : "ready";
    this.#verdicts.set(fact, (verdicts ?? new WeakMap()).set(replica, verdict));
    return verdict;
  }

  #capabilitiesOf(fact: NodeFact): DriverCapabilities {
    const known = this.#capabilities.get(fact);
    if (known !== undefined) return known;
    const capabilities = nodeCapabilities(fact);
    this.#capabilities.set(fact, capabilities);
    return capabilities;
  }
}
