/**
 * Maintains templates between jobs, as their leader: which nodes should have a replica as nodes
 * join, return and leave, and the template's status as replicas become ready. It claims the
 * leadership only to change a record, so an unchanged template costs nothing.
 */
import {
  type NodeFact,
  type TemplateRecord,
  chooseHolders,
  filesGoneWith,
  getArchitecture,
  isCounted,
  isWritable,
  mayHoldTemplate,
  refusesGuestsOf,
  runsArchitecture,
  snapshotStatus,
  statusFromHolders,
  statusFromReplicas,
  timestampNow,
  withoutUndefined,
} from "../../../domain/index.ts";
import type { OnDemandIndex } from "../artifacts/on-demand-index.ts";
import { hasSandboxes, isPinned } from "../artifacts/pulled-images.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";
import { listActiveJobs, ledRecords, listReplicas, templateIds } from "../records/records.ts";
import { NOT_YET, RESYNC_MS, type WorkQueue } from "../../../system/work/work-queue.ts";
import { HolderSights } from "./holder-sight.ts";

export interface PlacementDeps extends NodeDeps<
  "clock" | "queues" | "catalog" | "records" | "nodes" | "leaderships"
> {
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  readonly isInBucket?: (digest: string) => boolean;
  /** A holder of an on-demand template that is down for this long is replaced. */
  readonly repairAfterMs: number;
  /**
   * True if this node is alone or in sync with another member. A record that is missing here then
   * does not exist.
   */
  readonly isInTouch: () => boolean;
}

/** The key that waits until this node is in touch, on behalf of all postponed templates. */
const POSTPONED = "";

type Change = Pick<TemplateRecord, "desired_nodes" | "status" | "last_error" | "image_dropped">;

/** The state by which all templates of one turn are judged. */
interface Sight {
  /** Templates with an active job. */
  readonly busy: ReadonlySet<string>;
  readonly all: readonly NodeFact[];
  readonly isInTouch: () => boolean;
}

export class PlacementWorker {
  readonly queue: WorkQueue;
  readonly #deps: PlacementDeps;
  readonly #holders: HolderSights;
  /** Templates that can't be judged until this node is in touch. */
  readonly #postponed = new Set<string>();
  /** By node: the parts of its fact that matter for placement. */
  readonly #placedBy = new Map<string, string>();
  #sightOfTurn: Sight | undefined;

  constructor(deps: PlacementDeps) {
    this.#deps = deps;
    this.#holders = new HolderSights(deps, () => this.queue.addAll());
    this.queue = deps.queues.create({
      name: "placement",
      settleMs: 250,
      resyncMs: RESYNC_MS,
      keysPerTurn: 50,
      // A new node changes every template. More writes at once take longer each, so they may time
      // out, and their garbage stays until a full collection.
      concurrency: 10,
      watch: () => this.#watch(),
      list: () => templateIds(deps.records),
      isDue: (id) => id === POSTPONED || this.#isDue(id),
      run: (id, signal) => (id === POSTPONED ? this.#addPostponed() : this.#write(id, signal)),
    });
  }

  #watch(): (() => void)[] {
    const { catalog, nodes, leaderships, onDemand, records } = this.#deps;
    return [
      catalog.subscribe(({ kind, id, owner, value }) => {
        if (kind === "template" || kind === "replica") this.queue.add(id);
        if (kind === "refs" && records.get("template", id)?.image_dropped) this.queue.add(id);
        if (kind === "holding" || kind === "artifact") {
          for (const templateId of onDemand.templates(id)) this.queue.add(templateId);
        }
        if (kind === "node") this.#holders.see(owner);
        if (kind === "node" && this.#affectsPlacement(owner)) this.queue.addAll();
        if (kind === "job" && value !== undefined && "template_id" in value) {
          this.queue.add(String(value.template_id));
        }
      }),
      nodes.onChange((nodeId) => {
        this.#holders.see(nodeId);
        this.queue.addAll();
      }),
      leaderships.onOpportunity((templateId) => this.queue.add(templateId)),
      () => this.#holders.stop(),
    ];
  }

  /**
   * Reports whether a change of a node's fact matters. Facts also change with every step of free
   * space, on all nodes during a delivery.
   */
  #affectsPlacement(nodeId: string): boolean {
    const node = this.#deps.nodes.get(nodeId);
    const hasSpace = node !== undefined && isWritable(node.storage.mode);
    const now = JSON.stringify([
      node?.node_ip,
      node?.healthy,
      node?.drained,
      node?.warm,
      hasSpace,
      node?.architectures,
      node?.isolation?.project_refusals,
    ]);
    if (this.#placedBy.get(nodeId) === now) return false;
    this.#placedBy.set(nodeId, now);
    return true;
  }

  #postpone(templateId: string): void {
    this.#postponed.add(templateId);
    this.queue.add(POSTPONED);
  }

  #addPostponed(): typeof NOT_YET | undefined {
    if (!this.#deps.isInTouch()) return NOT_YET;
    for (const id of this.#postponed) this.queue.add(id);
    this.#postponed.clear();
    return undefined;
  }

  #sight(): Sight {
    const { records, nodes } = this.#deps;
    const busy = new Set(listActiveJobs(records).map((job) => job.template_id));
    let known: boolean | undefined;
    const isInTouch = () => (known ??= this.#deps.isInTouch());
    return { busy, all: nodes.all(), isInTouch };
  }

  #isDue(templateId: string): boolean {
    const template = this.#deps.records.get("template", templateId);
    if (template === undefined) return false;
    if (this.#sightOfTurn === undefined) queueMicrotask(() => (this.#sightOfTurn = undefined));
    return this.#wantedChange(template, (this.#sightOfTurn ??= this.#sight())) !== undefined;
  }

  async #write(templateId: string, signal: AbortSignal): Promise<void> {
    const { leaderships, records, clock } = this.#deps;
    const led = await leaderships.use(templateId, (leadership) => {
      const at = timestampNow(clock);
      return ledRecords(records, leadership).update("template", templateId, (current) => {
        // A stopped worker does not learn of new jobs.
        if (current === undefined || signal.aborted) return undefined;
        const change = this.#wantedChange(current, this.#sight());
        return change && withoutUndefined({ ...current, ...change, updated_at: at });
      });
    });
    if (led !== undefined) this.queue.add(templateId);
  }

  /** Returns the changes that the record needs, or undefined if it is right. */
  #wantedChange(template: TemplateRecord, sight: Sight): Change | undefined {
    const { nodes, catalog } = this.#deps;
    // A PENDING template belongs to its job. A FAILED one is made again only on request.
    const isServing = template.status === "READY" || template.status === "PARTIALLY_READY";
    const isFrozen = template.kind === "snapshot";
    if (!isServing && !(isFrozen && template.status === "FAILED")) return undefined;
    if (sight.busy.has(template.template_id)) return undefined;
    if (template.on_demand === true) return this.#holderChange(template, sight);
    const desired = placeTemplate(template, this.#deps, sight.all);
    // The facts of a removed node disappear shortly after the node.
    const replicas = listReplicas(catalog, template.template_id).filter(
      (replica) => nodes.isMember(replica.node_id) && isCounted(template, replica),
    );
    const heard = new Set(replicas.map((replica) => replica.node_id));
    // A new node that is still receiving its templates does not lower the template's status.
    const counted = desired.filter((id) => heard.has(id) || nodes.get(id)?.warm !== false);
    const found = isFrozen ? snapshotStatus(replicas) : statusFromReplicas(counted, replicas);
    // A failed snapshot stays FAILED until one of its copies is available again.
    if (!isServing && found.ready === 0) return undefined;
    const isSettled = found.ready > 0 || replicas.every(({ phase }) => phase === "FAILED");
    if (isFrozen && found.ready === 0 && isSettled) {
      const gone = goneHolders(template, nodes, heard);
      const others = replicas.length === 0 ? "" : `; ${found.error}`;
      if (gone.length > 0) return this.#without(gone, template, { desired, others });
      // The node that has the snapshot has not published its replica yet.
      if (replicas.length === 0) return undefined;
    }
    const isHeard = counted.every((id) => heard.has(id));
    const { status, error } =
      counted.length > 0 && isSettled && (isHeard || this.#mayJudgeUnheard(template, found, sight))
        ? found
        : { status: template.status, error: template.last_error };
    const isSame =
      status === template.status &&
      error === template.last_error &&
      desired.join("\0") === template.desired_nodes.join("\0");
    return isSame ? undefined : { desired_nodes: desired, status, last_error: error };
  }

  #holderChange(template: TemplateRecord, sight: Sight): Change | undefined {
    const { template_id: id } = template;
    const seen = this.#holders.of(template, sight.all);
    const wasDropped = template.image_dropped === true;
    // A dropped image gets new copies only when it is needed again.
    const isDropped =
      wasDropped && !hasSandboxes(this.#deps, template) && !isPinned(this.#deps, template);
    const desired_nodes = isDropped
      ? template.desired_nodes.filter((holder) => seen.isMember(holder) && seen.isWhole(holder))
      : chooseHolders(template, seen);
    const findReplica = (nodeId: string) => this.#deps.catalog.get(nodeId, "replica", id)?.value;
    const { status, last_error } = isDropped
      ? ({ status: "READY", last_error: "" } as const)
      : statusFromHolders(desired_nodes, seen, findReplica);
    const isSame =
      isDropped === wasDropped &&
      status === template.status &&
      last_error === template.last_error &&
      desired_nodes.join("\0") === template.desired_nodes.join("\0");
    if (isSame) return undefined;
    // A node that joins or returns gets the record before the facts about the copies.
    if (sight.isInTouch())
      return { desired_nodes, status, last_error, image_dropped: isDropped || undefined };
    this.#postpone(id);
    return undefined;
  }

  /**
   * Reports whether a status may be written that counts missing replica facts as not ready. A node
   * that joins or returns gets a template's record long before the facts of its replicas.
   */
  #mayJudgeUnheard(
    template: TemplateRecord,
    { status }: { status: string },
    sight: Sight,
  ): boolean {
    if (status === "READY") return true;
    if (!sight.isInTouch()) {
      this.#postpone(template.template_id);
      return false;
    }
    if (status !== "FAILED" || template.kind === "snapshot") return true;
    // FAILED is final, and the silent nodes will make their replicas unless the artifact is lost.
    const artifact = this.#deps.records.get("artifact", template.artifact_id ?? "");
    return artifact !== undefined && artifact.status !== "READY";
  }

  /** Nodes that have the files stay in the list, because they may return with them. */
  #without(
    gone: readonly string[],
    { template_id: id }: TemplateRecord,
    { desired, others }: { readonly desired: readonly string[]; readonly others: string },
  ): Change | undefined {
    if (!this.#deps.isInTouch()) {
      this.#postpone(id);
      return undefined;
    }
    const desired_nodes = [...new Set([...desired, ...gone])].sort();
    return { desired_nodes, status: "FAILED", last_error: `${filesGoneWith(gone)}${others}` };
  }
}

/**
 * Nodes that had the snapshot or should have had it, and are no longer in the cluster. A new member
 * may have the name of one.
 * @param heard the members that have published a replica
 */
const goneHolders = (
  { desired_nodes, distribution_scope = [], created_at }: TemplateRecord,
  nodes: Nodes,
  heard: ReadonlySet<string>,
): string[] =>
  [...new Set([...desired_nodes, ...distribution_scope])]
    .filter((id) => !heard.has(id) && nodes.wasRemoved(id, created_at))
    .sort();

/** Reports whether the node would not boot the template of a project. */
const refusesBoot = (template: TemplateRecord, node: NodeFact): boolean =>
  template.kind === "template" &&
  refusesGuestsOf(node, template, getArchitecture(template.request));

/**
 * Reports whether a member should have the template: it is among the desired nodes already, or is
 * healthy, undrained and in its scope. A node that is down stays among them. The holders of an
 * on-demand template are only those that its record names.
 */
export const isPlacedOn = (template: TemplateRecord, node: NodeFact): boolean =>
  template.desired_nodes.includes(node.node_id) ||
  (template.on_demand !== true &&
    node.healthy &&
    !node.drained &&
    mayHoldTemplate(node, template) &&
    !refusesBoot(template, node));

/** Returns the members that should have the template, with those whose fact has not arrived. */
function placeTemplate(
  template: TemplateRecord,
  { nodes, catalog }: PlacementDeps,
  all: readonly NodeFact[],
): string[] {
  // A node keeps the replica that it has made before it began to refuse projects.
  const hasRefused = (node: NodeFact) =>
    refusesBoot(template, node) &&
    catalog.get(node.node_id, "replica", template.template_id)?.value?.status === "FAILED";
  // A node may have stopped emulating the architecture. The files of a snapshot stay all the same.
  const unfit =
    template.kind === "snapshot"
      ? []
      : all
          .filter(
            (node) =>
              !runsArchitecture(node, getArchitecture(template.request)) || hasRefused(node),
          )
          .map(({ node_id }) => node_id);
  const kept = template.desired_nodes.filter((id) => nodes.isMember(id));
  const more = all.filter((node) => isPlacedOn(template, node)).map((node) => node.node_id);
  return [...new Set([...kept, ...more])].filter((id) => !unfit.includes(id)).sort();
}
