/** Describes members for the placement of a sandbox, from the facts that this node has. */
import {
  CLUSTER,
  type Candidate,
  type DriverCapabilities,
  type NodeFact,
  type ReplicaStatus,
  chooseVariant,
  effectiveCompat,
  findAccelerator,
  findProjectRefusal,
  findVariant,
  getArchitecture,
  getPreferredArchitecture,
  isOfImage,
  isWritable,
  lacksKvm,
  listVariantIds,
  nodeCapabilities,
  requireVariant,
  runsArchitecture,
  startsOnDemand,
  isTooOld,
  waitsForKvm,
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
  /** Whether any member has KVM. Undefined after a node's fact has changed. */
  #hasKvm: boolean | undefined;

  constructor(deps: CandidateDeps) {
    this.#deps = deps;
    deps.catalog.subscribe(({ kind }) => {
      if (kind === "node") this.#hasKvm = undefined;
    });
  }

  nodeIds(): readonly string[] {
    return this.#deps.members.nodes();
  }

  /** Undefined unless the node is a member that has published its fact. */
  describe(nodeId: string, templateId: string, architecture?: string): Candidate | undefined {
    const { catalog, members, liveness } = this.#deps;
    if (nodeId !== members.self && !members.has(nodeId)) return undefined;
    const fact = catalog.get(nodeId, "node", nodeId)?.value;
    if (fact === undefined) return undefined;
    const named = this.#getTemplate(templateId);
    const template =
      named &&
      ((architecture === undefined
        ? chooseVariant(named, fact, this.#getTemplate)
        : findVariant(named, architecture, this.#getTemplate)) ??
        named);
    const needed = template ? getArchitecture(template.request) : getPreferredArchitecture(fact);
    const replica = catalog.get(nodeId, "replica", template?.template_id ?? templateId)?.value;
    const verdict = replica?.status === "READY" ? this.#judge(replica, fact) : "none";
    const isCold = verdict !== "ready" && template !== undefined && startsOnDemand(template, fact);
    const capabilities = this.#capabilitiesOf(fact);
    const startsFromImage =
      verdict === "stale" &&
      !isCold &&
      capabilities.bootSnapshot &&
      template !== undefined &&
      isOfImage(template);
    return {
      nodeId,
      isHealthy: fact.healthy && liveness.isUp(nodeId),
      isDrained: fact.drained || members.isDrained(nodeId),
      labels: fact.labels ?? NO_LABELS,
      capabilities,
      replica: isCold || startsFromImage ? "ready" : verdict,
      isCold,
      lacksArchitecture: runsArchitecture(fact, needed) ? undefined : needed,
      isTooOld: isTooOld(fact),
      projectRefusal: findProjectRefusal(fact, needed),
      isEmulated: needed !== getPreferredArchitecture(fact),
      yieldsToKvm: this.#hasAnyKvm() && lacksKvm(fact, needed),
      waitsForKvm: waitsForKvm(fact, needed),
      isTroubled:
        startsFromImage ||
        fact.driver_error !== undefined ||
        !isWritable(fact.storage.mode) ||
        this.#isAvoided(nodeId),
    };
  }

  all(templateId: string, architecture?: string): Candidate[] {
    return this.nodeIds().flatMap(
      (nodeId) => this.describe(nodeId, templateId, architecture) ?? [],
    );
  }

  /**
   * Returns the architecture to request from a node. Undefined if the template has only that one.
   * @throws AppError image_platform_missing
   */
  checkArchitecture(templateId: string, architecture: string | undefined): string | undefined {
    const template = this.#getTemplate(templateId);
    if (architecture === undefined || template === undefined) return architecture;
    requireVariant(template, architecture, this.#getTemplate);
    return listVariantIds(template).length > 0 ? architecture : undefined;
  }

  readonly #getTemplate = (id: string) => this.#deps.catalog.get(CLUSTER, "template", id)?.value;

  /** Call this when a node is full or silent, or has failed a start. */
  avoid(nodeId: string): void {
    this.#avoided.set(nodeId, this.#deps.clock.monotonic() + AVOID_MS);
  }

  /** Without this, each start in a cluster of emulators would search all nodes for a better one. */
  #hasAnyKvm(): boolean {
    return (this.#hasKvm ??= Array.from(this.#deps.catalog.list("node")).some(
      ({ value }) => findAccelerator(value ?? {}) === "kvm",
    ));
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
