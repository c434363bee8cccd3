/**
 * Long work that another node asks for again and again until it is done. So each request is short,
 * and either side soon notices that the other one is gone.
 */
import { AppError, type Clock } from "../../../domain/index.ts";
import { POLL_MS } from "../migration/move-rpc.ts";
import type { DurabilityDeps } from "./deps.ts";
import type { Transfer } from "./holder.ts";

/** Work for which nobody has asked for this long is aborted. */
const SILENCE_MS = POLL_MS + 8_000;
/** Work that makes no progress for this long is given up by the node that has asked for it. */
const STALLED_MS = 120_000;

interface Progress {
  readonly is_done: boolean;
  /** Rises while the work advances. */
  readonly progress: number;
}

type PolledWork = (options: Omit<Transfer, "source">) => Promise<unknown>;

interface Entry {
  readonly abort: AbortController;
  readonly done: Promise<unknown>;
  readonly state: { progress: number; silence?: { cancel(): void } };
}

export class Polls {
  readonly #deps: Pick<DurabilityDeps, "clock" | "closing" | "background">;
  readonly #entries = new Map<string, Entry>();

  constructor(deps: Pick<DurabilityDeps, "clock" | "closing" | "background">) {
    this.#deps = deps;
  }

  /** Begins the work unless it is under way, and waits a while. Work must be repeatable. */
  async poll(key: string, work: PolledWork): Promise<Progress> {
    const { clock } = this.#deps;
    const entry = this.#entries.get(key) ?? this.#begin(key, work);
    const { state } = entry;
    const forget = (): void => {
      state.silence?.cancel();
      if (this.#entries.get(key) === entry) this.#entries.delete(key);
    };
    state.silence?.cancel();
    state.silence = clock.after(SILENCE_MS, () => {
      forget();
      entry.abort.abort(new AppError("peer_unreachable", "the node that asked has given up"));
    });
    let timer: { cancel(): void } | undefined;
    const late = new Promise<boolean>((resolve) => {
      timer = clock.after(POLL_MS, () => resolve(false));
    });
    let isOver = true;
    try {
      isOver = await Promise.race([entry.done.then(() => true), late]);
      return { is_done: isOver, progress: state.progress };
    } finally {
      timer?.cancel();
      if (isOver) forget();
    }
  }

  #begin(key: string, work: PolledWork): Entry {
    const abort = new AbortController();
    const state = { progress: 0 };
    const signal = AbortSignal.any([abort.signal, this.#deps.closing]);
    const entry = { abort, state, done: work({ signal, onProgress: () => state.progress++ }) };
    this.#deps.background(entry.done.catch(() => undefined));
    this.#entries.set(key, entry);
    return entry;
  }
}

/** Repeats the request until the work is done. @throws AppError peer_unreachable, and as `ask` */
export async function pollUntilDone(clock: Clock, ask: () => Promise<Progress>): Promise<void> {
  for (let seen = { progress: -1, at: 0 }; ;) {
    const { is_done, progress } = await ask();
    if (is_done) return;
    const at = clock.monotonic();
    if (progress !== seen.progress) seen = { progress, at };
    if (at - seen.at < STALLED_MS) continue;
    throw new AppError("peer_unreachable", `no progress for ${STALLED_MS / 1_000} s`);
  }
}
