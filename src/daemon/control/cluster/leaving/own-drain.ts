/**
 * Drains a node that is about to leave. A row remembers that nobody else has asked for this drain,
 * so that the next daemon ends it: a host that returns after an interrupted leave is wanted again.
 */
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";

const ROW = "drained-to-leave";

export interface OwnDrainDeps extends NodeDeps<"log" | "queues" | "catalog" | "members"> {
  readonly setDrained: (drained: boolean) => Promise<void>;
}

export class OwnDrain {
  readonly #deps: OwnDrainDeps;
  /** The row exists, and an earlier daemon has written it. */
  #isLeftOver = false;
  #queue: WorkQueue | undefined;

  constructor(deps: OwnDrainDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    const { catalog, members, queues, log, setDrained } = this.#deps;
    const table = catalog.table("setting");
    const peer = await table.get(ROW);
    this.#isLeftOver = peer !== undefined;
    let wasDrained = false;
    const queue: WorkQueue = queues.start({
      name: "interrupted-leave",
      watch: () => [
        members.onChange(() => {
          // After an operator has ended the drain, a later drain is the operator's.
          if (wasDrained && !members.isDrained(members.self)) queue.add();
          wasDrained = members.isDrained(members.self);
        }),
      ],
      list: () => (this.#isLeftOver ? [""] : []),
      run: async () => {
        // A node that has left and joined again is another member.
        if (this.#isLeftOver && peer === members.findPeer(members.self)) {
          await setDrained(false);
          log.warn("this node has restarted before it could leave, and is no longer drained");
        }
        this.#isLeftOver = false;
        if (!members.isDrained(members.self)) await table.delete(ROW);
      },
    });
    this.#queue = queue;
  }

  stop(): void {
    void this.#queue?.stop();
  }

  /** @throws AppError no_quorum, node_not_found */
  async begin(): Promise<void> {
    const { catalog, members, setDrained } = this.#deps;
    this.#isLeftOver = false;
    await this.#queue?.running();
    if (!members.isDrained(members.self)) {
      // A full disk must not keep a node from being emptied.
      const peer = members.findPeer(members.self);
      await catalog
        .table("setting")
        .put(ROW, peer)
        .catch(() => undefined);
    }
    await setDrained(true);
  }
}
