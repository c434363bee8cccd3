/** Gives other nodes what only this node has, apart from sandboxes, volumes and snapshots. */
import {
  AppError,
  errorText,
  isNodeHolder,
  parseOwnerRecordId,
  referencesByArtifact,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import { createRpcClient, type RpcClient } from "../../rpc/rpc.ts";
import { pollUntilDone, type Progress } from "../../transfer/transfer-rpc.ts";
import type { HourRow } from "../../usage/ledger.ts";
import { handoverProtocol, type Stores } from "./handover-rpc.ts";
import { giveToSuccessor, listSuccessors } from "./successors.ts";

export interface HandoverDeps extends NodeDeps<
  "clock" | "catalog" | "records" | "transport" | "members" | "nodes"
> {
  readonly inventory: Pick<Inventory, "saved" | "findSandboxes">;
}

/** A handover of one item. */
type Step = () => Promise<unknown>;

/** As many nodes as copy a member's ledger. */
const USAGE_COPIES = 2;
const USAGE_PAGE = 2_000;

/** One pass over all stores. A later pass repeats what has failed, and finds what has come since. */
export class Handovers {
  readonly #deps: HandoverDeps;
  readonly #stores: Stores;
  readonly #signal: AbortSignal;
  readonly #client: RpcClient<typeof handoverProtocol.methods>;

  constructor(deps: HandoverDeps, stores: Stores, signal: AbortSignal) {
    this.#deps = deps;
    this.#stores = stores;
    this.#signal = signal;
    this.#client = createRpcClient(deps, handoverProtocol);
  }

  /** @returns why something is still only here */
  async run(): Promise<string[]> {
    const obstacles: string[] = [];
    // What clients and guests add all the time comes last.
    const kinds = [
      () => this.#listKeys(),
      () => this.#listArtifacts(),
      () => this.#listCheckpoints(),
      () => this.#listUploads(),
      () => [() => this.#givePastEvents(), () => this.#giveUsage()],
      () => this.#listWebhookEvents(),
    ];
    for (const list of kinds) {
      for (const step of await list()) {
        this.#signal.throwIfAborted();
        await step().catch((error: unknown) => obstacles.push(errorText(error)));
      }
    }
    if (this.#stores.waitingEvents.isRecording()) obstacles.push("events are being recorded");
    return obstacles;
  }

  #poll = (request: () => Promise<Progress>, stalledMs?: number): Promise<unknown> =>
    pollUntilDone(this.#deps.clock, request, stalledMs);

  /** Members fetch the keys by themselves, but a new member may not have done so yet. */
  async #listKeys(): Promise<Step[]> {
    const { secretKeys } = this.#stores;
    return (await secretKeys.listOwnUsed()).map((keyId) => async () => {
      const sent = listSuccessors(this.#deps).map(({ node_id }) => secretKeys.give(node_id, keyId));
      await Promise.any(sent).catch(() => {
        throw new AppError("peer_unreachable", "no other node has taken the key of the secrets");
      });
      await Promise.allSettled(sent);
    });
  }

  /** Lists the files of templates, snapshots and active jobs that no successor has whole. */
  #listArtifacts(): Step[] {
    const { catalog, records, nodes } = this.#deps;
    const signal = this.#signal;
    const used = { templates: records.list("template"), jobs: records.list("job") };
    const holds = (nodeId: string, id: string): boolean =>
      catalog.get(nodeId, "holding", id)?.value?.complete === true;
    const successors = listSuccessors(this.#deps);
    const isHeld = (id: string): boolean => successors.some(({ node_id }) => holds(node_id, id));
    return [...referencesByArtifact(used)].flatMap(([artifact_id, users]) => {
      if (!holds(nodes.self, artifact_id) || isHeld(artifact_id)) return [];
      if (records.get("artifact", artifact_id)?.status !== "READY") return [];
      const [user] = users.filter(({ status }) => status !== "DELETING");
      if (user === undefined) return [];
      const preferred = users.flatMap(({ id }) => records.get("template", id)?.desired_nodes ?? []);
      const send = (to: string) =>
        this.#poll(() => this.#client.call(to, "artifact", { artifact_id }, { signal }));
      const label = `the files of ${user.kind} ${user.id}`;
      return async () =>
        isHeld(artifact_id) || giveToSuccessor(this.#deps, label, send, { preferred });
    });
  }

  /**
   * The owner of a checkpoint replaces a drained holder too, but only while it is up, and only if
   * its project has the quota for a new checkpoint.
   */
  #listCheckpoints(): Step[] {
    const { inventory, nodes } = this.#deps;
    const signal = this.#signal;
    return this.#stores.durability.listHeld().map((saved) => async () => {
      const record = inventory.saved.get(saved.record_id);
      const { checkpoint_id, holders = [] } = record?.saved ?? {};
      if (checkpoint_id !== saved.checkpoint_id || !holders.includes(nodes.self)) return;
      const excluded = [record?.node_id ?? "", ...holders.filter(isNodeHolder)];
      const successors = listSuccessors(this.#deps);
      // The cluster becomes too small for this copy, and each remaining node has the subject.
      if (successors.length > 0 && successors.every(({ node_id }) => excluded.includes(node_id)))
        return;
      const request = { saved, from: nodes.self };
      const send = (to: string) =>
        this.#poll(() => this.#client.call(to, "checkpoint", request, { signal }));
      const label = `the copy of ${parseOwnerRecordId(saved.record_id)}`;
      await giveToSuccessor(this.#deps, label, send, { excluded });
    });
  }

  #listUploads(): Step[] {
    const { uploads } = this.#stores;
    const signal = this.#signal;
    return (uploads?.listOwn() ?? []).map(({ id, origin }) => async () => {
      // The fetch of an upload reports no progress.
      const send = (to: string) =>
        this.#poll(() => this.#client.call(to, "upload", { id, origin }, { signal }), Infinity);
      await giveToSuccessor(this.#deps, `the upload ${origin?.name ?? id}`, send);
      // Otherwise it would count twice in its project's quota.
      await uploads?.removeOwn(id);
    });
  }

  #givePastEvents(): Promise<void> {
    const signal = this.#signal;
    return this.#stores.sandboxHistory.handOver((events) =>
      giveToSuccessor(this.#deps, "the past events of sandboxes", (to) =>
        this.#client.call(to, "pastEvents", { events }, { signal }),
      ),
    );
  }

  /** Includes the copies of other ledgers, whose nodes may have left before. */
  async #giveUsage(): Promise<void> {
    const { meter, ledger } = this.#stores;
    const give = (rows: readonly HourRow[]) => {
      const send = (to: string) =>
        this.#client.call(to, "usage", { rows }, { signal: this.#signal });
      return giveToSuccessor(this.#deps, "the usage", send, { copies: USAGE_COPIES });
    };
    await meter.update();
    const page: HourRow[] = [];
    for await (const row of ledger.rows("")) {
      if (page.push(row) === USAGE_PAGE) await give(page.splice(0));
    }
    if (page.length > 0) await give(page);
  }

  /** Events go to their sandbox's node, which sends them before the sandbox's later events. */
  #listWebhookEvents(): Step[] {
    const { inventory, nodes } = this.#deps;
    const { waitingEvents } = this.#stores;
    const signal = this.#signal;
    return waitingEvents.listSubjects().map((subject) => async () => {
      const preferred = inventory.findSandboxes(subject).map(({ node_id }) => node_id);
      if (preferred.includes(nodes.self)) return;
      await waitingEvents.handOver(subject, (events) => {
        const send = (to: string) =>
          this.#client.call(to, "webhookEvents", { subject, events }, { signal });
        const label = `the webhook events of sandbox ${subject}`;
        return giveToSuccessor(this.#deps, label, send, { preferred });
      });
    });
  }
}
