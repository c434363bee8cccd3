/**
 * Long work that another node asks for again and again until it is done. So each request is short,
 * and either side soon notices that the other one is gone.
 */
import { AppError, withTimeLimit } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { POLL_TIMEOUT_MS, POLL_MS, type Progress, type Transfer } from "./transfer-rpc.ts";

type PolledWork = (options: Omit<Transfer, "source">) => Promise<unknown>;

interface PollDeps extends NodeDeps<"clock"> {
  readonly closing: AbortSignal;
  readonly background: (work: Promise<unknown>) => void;
}

interface Entry {
  readonly abort: AbortController;
  readonly done: Promise<boolean>;
  readonly state: { progress: number; silence?: { cancel(): void } };
}

export class Polls {
  readonly #deps: PollDeps;
  readonly #entries = new Map<string, Entry>();

  constructor(deps: PollDeps) {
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
    // Work for which nobody polls any more is aborted.
    state.silence = clock.after(POLL_TIMEOUT_MS, () => {
      forget();
      entry.abort.abort(new AppError("peer_unreachable", "the node that asked has given up"));
    });
    let isOver = true;
    try {
      isOver = (await withTimeLimit(entry.done, { clock, ms: POLL_MS })) === true;
      return { is_done: isOver, progress: state.progress };
    } finally {
      if (isOver) forget();
    }
  }

  #begin(key: string, work: PolledWork): Entry {
    const abort = new AbortController();
    const state = { progress: 0 };
    const signal = AbortSignal.any([abort.signal, this.#deps.closing]);
    const done = work({ signal, onProgress: () => state.progress++ }).then(() => true);
    const entry = { abort, state, done };
    this.#deps.background(entry.done.catch(() => undefined));
    this.#entries.set(key, entry);
    return entry;
  }
}
