/**
 * Removes members, and reports what was lost with them. The report is part of the change that
 * removes the member, and has a limited size. The removing node also notes the whole list before,
 * and afterwards passes it to the log, the audit trail and the events, even across a crash.
 */
import {
  AppError,
  CONFIG_ID,
  KeyedLock,
  countLost,
  isAppError,
  lossAdvice,
  lossSummary,
  lostItemText,
  lostNames,
  slices,
  slicesInTurns,
  timestampNow,
  toSandboxInfo,
  type LossReport,
  type Member,
  type SandboxEnd,
  type SandboxSummary,
} from "../../../domain/index.ts";
import type { Cluster, Removal } from "../../../gossip/index.ts";
import type { Audit } from "../../../storage/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { toExpiredEnd } from "../inventory/inventory.ts";
import { isInSync } from "../records/agreement.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { LostWithNode, NodeLosses } from "./node-losses.ts";

const ROW = "removal/";
const NAMES_PER_LINE = 100;
const AUDITED_NAMES = 20;
const EVENTS_PER_TURN = 50;

/** An operator's request has its own row in the audit trail. */
const AUDIT_ACTIONS = {
  replaced: "cluster.replace",
  absent: "cluster.remove_absent",
  removed: undefined,
} as const;

/** A removal that this node has begun, and not announced yet. */
interface RemovalRow extends LostWithNode, Pick<Member, "node_id" | "peer_id"> {
  readonly at: string;
  readonly cause: keyof typeof AUDIT_ACTIONS;
}

export interface MemberRemovalDeps extends NodeDeps<
  "clock" | "log" | "catalog" | "queues" | "hub" | "catchUp"
> {
  readonly nodeLosses: Pick<NodeLosses, "report" | "reportAcceptable">;
  readonly cluster: Cluster;
  readonly audit: Pick<Audit, "append">;
}

const toReport = ({ node_id, at, cause, items }: RemovalRow): LossReport | undefined =>
  items.length === 0
    ? undefined
    : { node_id, at, cause, counts: countLost(items), items: [...items] };

export class MemberRemovals {
  readonly queue: WorkQueue;
  readonly #deps: MemberRemovalDeps;
  /** A row is judged only when its removal is no longer under way. */
  readonly #lock = new KeyedLock();

  constructor(deps: MemberRemovalDeps) {
    this.#deps = deps;
    this.queue = deps.queues.create({
      name: "member-removals",
      list: () => [""],
      watch: () => [this.#logNewReports()],
      run: () => this.#settleRows(),
    });
  }

  /** Removes a member for an operator. @throws AppError node_not_found, no_quorum */
  async remove(nodeId: string): Promise<void> {
    const { cluster, catchUp } = this.#deps;
    await catchUp();
    await this.#attempt(nodeId, async () => {
      const member = cluster.members.config()?.members[nodeId];
      if (member === undefined) return cluster.admission.forgetAbsent(nodeId);
      const removal = await this.#note(member, "removed", this.#deps.nodeLosses.report(nodeId));
      await cluster.admission.removeMember(nodeId, removal);
    });
  }

  /**
   * Removes a member whose name a new node wants. That member may only be rebooting, so it keeps its
   * name while it has something that the cluster must not give up.
   * @throws AppError node_name_taken, no_quorum
   */
  async replace(nodeId: string): Promise<void> {
    try {
      await this.#removeDown(nodeId, "replaced");
    } catch (error) {
      if (!isAppError(error, "data_would_be_lost")) throw error;
      const advice = `give this node another name, or if the member is gone for good, run \`templatecenter cluster remove ${nodeId} --accept-data-loss\` on another member`;
      const text = `the node name ${nodeId} is taken by a member that is down, and ${error.message}; ${advice}`;
      throw new AppError("node_name_taken", text, { cause: error });
    }
  }

  /**
   * Removes a member that may return.
   * @throws AppError data_would_be_lost, node_name_taken, no_quorum
   */
  removeAbsent(nodeId: string, signal: AbortSignal): Promise<void> {
    return this.#removeDown(nodeId, "absent", signal);
  }

  #removeDown(nodeId: string, cause: RemovalRow["cause"], signal?: AbortSignal): Promise<void> {
    const { cluster, catchUp, nodeLosses } = this.#deps;
    const { members, liveness, replication } = cluster;
    const prepareInformed = async (member: Member): Promise<Removal> => {
      await catchUp();
      // The only voter may have nobody to compare with.
      const isAlone = !members.others().some((other) => liveness.isUp(other));
      if (isAlone || (isInSync({ cluster }) && !replication.isCatchingUp()))
        return this.#note(member, cause, await nodeLosses.reportAcceptable(nodeId, signal));
      const why = `${members.self} does not know yet what the former member had`;
      throw new AppError("node_name_taken", `the node name ${nodeId} is taken: ${why}`);
    };
    return this.#attempt(nodeId, () => cluster.removeDownMember(nodeId, prepareInformed));
  }

  #attempt(nodeId: string, work: () => Promise<void>): Promise<void> {
    return this.#lock.run(nodeId, work).finally(() => this.queue.add());
  }

  async #note(
    { node_id, peer_id }: Member,
    cause: RemovalRow["cause"],
    losses: LostWithNode,
  ): Promise<Removal> {
    const { catalog, clock } = this.#deps;
    const row: RemovalRow = { node_id, peer_id, at: timestampNow(clock), cause, ...losses };
    await catalog.table("setting").put(`${ROW}${row.at}/${peer_id}`, row);
    return { at: row.at, loss: toReport(row), mayReturn: cause === "absent" };
  }

  async #settleRows(): Promise<void> {
    const { catalog, cluster } = this.#deps;
    const table = catalog.table("setting");
    const rows: (readonly [string, RemovalRow])[] = [];
    for await (const [key, row] of table.range({ prefix: ROW }))
      rows.push([key, row as RemovalRow]);
    for (const [key, row] of rows) {
      // Also overrules an attempt that only a minority has accepted.
      const entry = await this.#lock.run(row.node_id, () =>
        cluster.registers.update("cluster", CONFIG_ID, () => undefined, { everywhere: true }),
      );
      if (entry?.value?.removed[row.peer_id]?.at === row.at) await this.#announce(row);
      await table.delete(key);
    }
  }

  async #announce(row: RemovalRow): Promise<void> {
    const { audit, log } = this.#deps;
    const { node_id, peer_id, at, cause, items, sandboxes, expired = [] } = row;
    const about = { actor: "daemon", request_id: "", subject: node_id, result: "ok" };
    const action = AUDIT_ACTIONS[cause];
    if (action !== undefined) await audit.append({ ...about, action, details: { peer_id } });
    for (const some of slices(expired, NAMES_PER_LINE)) {
      const ids = some.map(({ sandbox_id }) => sandbox_id).join(", ");
      log.info("timed out while a member was down", { node: node_id, sandboxes: ids });
    }
    await this.#publishEnds(node_id, expired, toExpiredEnd(node_id, at));
    const report = toReport(row);
    if (report === undefined) return;
    const details = { cause, counts: report.counts, lost: lostNames(report, AUDITED_NAMES) };
    await audit.append({ ...about, action: "cluster.loss", details });
    for (const some of slices(items, NAMES_PER_LINE)) {
      log.warn("lost with a member", { node: node_id, lost: some.map(lostItemText).join(", ") });
    }
    await this.#publishEnds(node_id, sandboxes, { reason: "node_lost", at });
  }

  async #publishEnds(
    nodeId: string,
    sandboxes: readonly SandboxSummary[],
    end: SandboxEnd,
  ): Promise<void> {
    const { hub, clock } = this.#deps;
    for await (const some of slicesInTurns(clock, sandboxes, EVENTS_PER_TURN)) {
      for (const sandbox of some) {
        const { sandbox_id, project } = sandbox;
        const data = { sandbox_id, deleted: true, project, end, last: toSandboxInfo(sandbox) };
        hub.publish("sandbox", sandbox_id, data, nodeId);
      }
    }
  }

  /** Every member logs each report. @returns the function that stops this */
  #logNewReports(): () => void {
    const { cluster, log } = this.#deps;
    const list = () => cluster.members.config()?.losses ?? [];
    let known = list();
    return cluster.members.onChange(() => {
      for (const report of list()) {
        if (known.some(({ node_id, at }) => node_id === report.node_id && at === report.at))
          continue;
        const fields = { reason: lossSummary(report), advice: lossAdvice(report) };
        log.error("data was lost with a member", { node: report.node_id, ...fields });
      }
      known = list();
    });
  }
}
