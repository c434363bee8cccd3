/** Moves everything off a drained node, and keeps account of it for `cluster drain --move`. */
import {
  errorText,
  groupByVolumes,
  isAppError,
  listNeededKeys,
  toErrorCode,
  volumeKey,
  type Evacuation,
  type MovedSandbox,
  type MoveReport,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { StoredVolume } from "../../volumes/volume-store.ts";

export interface EvacuationDeps extends NodeDeps<"clock"> {
  readonly isDrained: () => boolean;
  /** Starts and arrivals under way, whose sandboxes may be in no list yet. */
  readonly pending: () => number;
  readonly listSandboxes: () => readonly SandboxInfo[];
  readonly listVolumes: () => readonly StoredVolume[];
  /** Finds the node that has the volumes or their sandboxes already. */
  readonly findGroupNode: (keys: readonly string[]) => string | undefined;
  readonly moveSandbox: (id: string, groupNode?: string) => Promise<MovedSandbox>;
  readonly moveVolume: (key: string, groupNode?: string) => Promise<MoveReport>;
  /** Ids of the snapshots that the cluster would lose with this node. */
  readonly listSnapshots: () => readonly string[];
  readonly copySnapshot: (id: string) => Promise<undefined>;
  readonly closing: AbortSignal;
}

type Item = Evacuation["moving"][number];
/** An item with the keys of the volumes that tie it to other items. */
type Task = Item & { readonly keys: readonly string[] };

/** Simultaneous moves. One move sends data while the other move hashes files or switches nodes. */
const PARALLEL_MOVES = 2;
const PENDING_POLL_MS = 250;
/** Attempts for a sandbox or volume whose error may pass. */
const MAX_ATTEMPTS = 2;

const toKey = ({ kind, id }: Item): string => `${kind} ${id}`;

/** A guest that has disks goes first, so that those which it serves join their volumes. */
const toUrgency = ({ status, volumes = [] }: SandboxInfo): number =>
  status === "STOPPED" ? 0 : 1 + Number(status === "RUNNING") + 2 * Number(volumes.length > 0);

export class Evacuator {
  readonly #deps: EvacuationDeps;
  #state: Evacuation | undefined;
  #done = Promise.resolve();
  /** Where this evacuation has sent the first sandbox of each group, by the group's volumes. */
  readonly #groupNodes = new Map<string, string>();

  constructor(deps: EvacuationDeps) {
    this.#deps = deps;
  }

  /** Undefined unless the node has been evacuated during its present drain. */
  status(): Evacuation | undefined {
    if (this.#state?.is_active === false && !this.#deps.isDrained()) this.#state = undefined;
    return this.#state;
  }

  /**
   * Waits for the evacuation that is under way, if there is one. Ends when the node is no longer
   * drained.
   * @param continues adds to the counts of the last evacuation
   */
  run(continues = false): Promise<void> {
    if (this.#state?.is_active !== true) this.#done = this.#run(continues);
    return this.#done;
  }

  async #run(continues: boolean): Promise<void> {
    const { moved = 0, sent_bytes = 0 } = (continues ? this.#state : undefined) ?? {};
    const state: Evacuation = { is_active: true, moved, sent_bytes, moving: [], failed: [] };
    this.#state = state;
    this.#groupNodes.clear();
    const { pending, clock, closing: signal } = this.#deps;
    const attempts = new Map<string, number>();
    try {
      while (this.#mayGoOn()) {
        const isExpecting = pending() > 0;
        const items = this.#findItems().filter(
          (item) => (attempts.get(toKey(item)) ?? 0) < MAX_ATTEMPTS,
        );
        if (items.length === 0 && !isExpecting) break;
        if (items.length === 0) await clock.sleep(PENDING_POLL_MS, { signal });
        const groups = groupByVolumes(items, ({ keys }) => keys);
        const work = async (): Promise<void> => {
          for (let group; (group = groups.shift()) !== undefined;) {
            const keys = [...new Set(group.flatMap((task) => task.keys))];
            for (const { kind, id } of group) {
              if (!this.#mayGoOn()) return;
              const item = { kind, id };
              const mayRetry = await this.#move(state, item, keys);
              const count = (attempts.get(toKey(item)) ?? 0) + 1;
              attempts.set(toKey(item), mayRetry ? count : MAX_ATTEMPTS);
            }
          }
        };
        await Promise.all(Array.from({ length: PARALLEL_MOVES }, work));
      }
    } finally {
      // What was deleted meanwhile, or has left with a sandbox, is no failure.
      const left = new Set(this.#findItems(true).map(toKey));
      state.failed = state.failed.filter((item) => left.has(toKey(item)));
      state.is_active = false;
    }
  }

  #mayGoOn = (): boolean => this.#deps.isDrained() && !this.#deps.closing.aborted;

  /**
   * Volumes are listed only after all sandboxes have been tried, because sandboxes take their
   * volumes along. A volume stays for as long as a sandbox of this node needs it.
   */
  #findItems(withAll = false): Task[] {
    const sandboxes = this.#deps.listSandboxes().filter(({ purpose }) => purpose === undefined);
    const tried = new Set(this.#state?.failed.map(toKey));
    const first = sandboxes
      .filter(({ status }) => status !== "STARTING")
      .toSorted((a, b) => toUrgency(b) - toUrgency(a))
      .map(
        (info) => ({ kind: "sandbox", id: info.sandbox_id, keys: listNeededKeys(info) }) as const,
      );
    if (!withAll && first.some((item) => !tried.has(toKey(item)))) return first;
    const needed = new Set(sandboxes.flatMap(listNeededKeys));
    const free = this.#deps
      .listVolumes()
      .map(volumeKey)
      .filter((key) => !needed.has(key));
    return [
      ...first,
      ...free.map((id) => ({ kind: "volume", id, keys: [id] }) as const),
      ...this.#deps.listSnapshots().map((id) => ({ kind: "snapshot", id, keys: [] }) as const),
    ];
  }

  /** @param keys the volumes of the item's group */
  async #send({ kind, id }: Item, keys: readonly string[]): Promise<MoveReport | undefined> {
    const { moveSandbox, moveVolume, copySnapshot, findGroupNode } = this.#deps;
    if (kind === "snapshot") return copySnapshot(id);
    const [chosen] = keys.flatMap((key) => this.#groupNodes.get(key) ?? []);
    const groupNode = chosen ?? findGroupNode(keys);
    if (kind === "volume") return moveVolume(id, groupNode);
    const moved = await moveSandbox(id, groupNode);
    for (const key of keys) this.#groupNodes.set(key, chosen ?? moved.sandbox.node_id);
    return moved;
  }

  /** @returns whether another attempt may help */
  async #move(state: Evacuation, item: Item, keys: readonly string[]): Promise<boolean> {
    const isOther = (other: Item): boolean => toKey(other) !== toKey(item);
    state.moving.push(item);
    try {
      const report = await this.#send(item, keys);
      state.moved++;
      state.sent_bytes += report?.sent_bytes ?? 0;
      state.failed = state.failed.filter(isOther);
      return false;
    } catch (error) {
      const failure = { ...item, code: toErrorCode(error), reason: errorText(error) };
      state.failed = [...state.failed.filter(isOther), failure];
      return isAppError(error) && error.row.retryable;
    } finally {
      state.moving = state.moving.filter(isOther);
    }
  }
}
