/** Moves everything off a drained node, and keeps account of it for `cluster drain --move`. */
import {
  errorText,
  isAppError,
  toErrorCode,
  volumeKey,
  type Evacuation,
  type MoveReport,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { StoredVolume } from "../../volumes/volume-store.ts";
import { volumeUsers } from "../../volumes/volume-use.ts";

export interface EvacuationDeps extends NodeDeps<"clock"> {
  readonly isDrained: () => boolean;
  /** Starts and arrivals under way, whose sandboxes may be in no list yet. */
  readonly pending: () => number;
  readonly listSandboxes: () => readonly SandboxInfo[];
  readonly listVolumes: () => readonly StoredVolume[];
  readonly moveSandbox: (id: string) => Promise<MoveReport>;
  readonly moveVolume: (key: string) => Promise<MoveReport>;
  /** Ids of the snapshots that the cluster would lose with this node. */
  readonly listSnapshots: () => readonly string[];
  readonly copySnapshot: (id: string) => Promise<undefined>;
  readonly closing: AbortSignal;
}

type Item = Evacuation["moving"][number];

/** Simultaneous moves. One move sends data while the other move hashes files or switches nodes. */
const PARALLEL_MOVES = 2;
const PENDING_POLL_MS = 250;
/** Attempts for a sandbox or volume whose error may pass. */
const MAX_ATTEMPTS = 2;

const toKey = ({ kind, id }: Item): string => `${kind} ${id}`;

export class Evacuator {
  readonly #deps: EvacuationDeps;
  #state: Evacuation | undefined;

  constructor(deps: EvacuationDeps) {
    this.#deps = deps;
  }

  /** Undefined unless the node has been evacuated during its present drain. */
  status(): Evacuation | undefined {
    if (this.#state?.is_active === false && !this.#deps.isDrained()) this.#state = undefined;
    return this.#state;
  }

  /** Does nothing while an evacuation is under way. Ends when the node is no longer drained. */
  async run(): Promise<void> {
    if (this.#state?.is_active === true) return;
    const state: Evacuation = { is_active: true, moved: 0, sent_bytes: 0, moving: [], failed: [] };
    this.#state = state;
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
        const work = async (): Promise<void> => {
          for (let item; this.#mayGoOn() && (item = items.shift()) !== undefined;) {
            const mayRetry = await this.#move(state, item);
            const count = (attempts.get(toKey(item)) ?? 0) + 1;
            attempts.set(toKey(item), mayRetry ? count : MAX_ATTEMPTS);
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
   * volumes along.
   */
  #findItems(withAll = false): Item[] {
    const sandboxes = this.#deps.listSandboxes();
    const tried = new Set(this.#state?.failed.map(toKey));
    const first = sandboxes
      .filter(({ status }) => status !== "STARTING")
      .toSorted((a, b) => Number(b.status === "RUNNING") - Number(a.status === "RUNNING"))
      .map(({ sandbox_id: id }) => ({ kind: "sandbox", id }) as const);
    if (!withAll && first.some((item) => !tried.has(toKey(item)))) return first;
    const free = this.#deps
      .listVolumes()
      .map(volumeKey)
      .filter((key) => volumeUsers(sandboxes, key).length === 0);
    return [
      ...first,
      ...free.map((id) => ({ kind: "volume", id }) as const),
      ...this.#deps.listSnapshots().map((id) => ({ kind: "snapshot", id }) as const),
    ];
  }

  /** @returns whether another attempt may help */
  async #move(state: Evacuation, item: Item): Promise<boolean> {
    const { moveSandbox, moveVolume, copySnapshot } = this.#deps;
    const move = { sandbox: moveSandbox, volume: moveVolume, snapshot: copySnapshot }[item.kind];
    const isOther = (other: Item): boolean => toKey(other) !== toKey(item);
    state.moving.push(item);
    try {
      const report = await move(item.id);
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
