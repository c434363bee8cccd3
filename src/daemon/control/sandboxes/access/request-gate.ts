/**
 * Holds back the requests for a sandbox while it changes its node, and remembers where it has gone.
 * Other nodes may send its requests here for some time afterwards.
 */
import { AppError, parseReference, type Clock, withTimeLimit } from "../../../../domain/index.ts";

/** A request of this age counts as a stream. A move does not wait for streams to end. */
const STREAM_MS = 1_000;
/** A switch takes longer only for very large changes, or while there is no quorum. */
const MAX_WAIT_MS = 60_000;
/** Longer than other nodes remember a sandbox's node, and than gossip takes. */
const FORWARD_MS = 120_000;

interface Request {
  readonly key: string;
  readonly since: number;
  onEnd?: () => void;
}

export interface ClosedGate {
  /**
   * Resolves when the requests that began before the gate closed have ended, except for streams.
   */
  drain(): Promise<void>;
  /** May be called twice. @param movedTo the node that has the sandbox now, if it has left */
  open(movedTo?: string): void;
}

export class RequestGate {
  readonly #clock: Clock;
  /** Each promise resolves when its gate opens. The keys are the ids and names of sandboxes. */
  readonly #closed = new Map<string, Promise<void>>();
  readonly #moved = new Map<string, { readonly nodeId: string }>();
  readonly #requests = new Set<Request>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Waits until the sandbox is not changing its node.
   * @returns a function to call at the request's end; it may be called twice
   * @throws AppError sandbox_unavailable
   */
  async enter(reference: string): Promise<() => void> {
    const { key } = parseReference(reference);
    for (let opened; (opened = this.#closed.get(key)) !== undefined;) await this.#wait(key, opened);
    const request: Request = { key, since: this.#clock.monotonic() };
    this.#requests.add(request);
    return () => {
      this.#requests.delete(request);
      request.onEnd?.();
    };
  }

  /** Returns the node to which a sandbox with that id or name has lately moved. */
  movedTo = (reference: string): string | undefined => this.#moved.get(reference)?.nodeId;

  /** @param keys the sandbox's id and names */
  close(keys: readonly string[]): ClosedGate {
    const { promise: opened, resolve } = Promise.withResolvers<undefined>();
    for (const key of keys) this.#closed.set(key, opened);
    return {
      drain: () => this.#drain(keys),
      open: (movedTo) => {
        for (const key of keys) {
          if (this.#closed.get(key) !== opened) continue;
          this.#closed.delete(key);
          if (movedTo !== undefined) this.#remember(key, movedTo);
        }
        resolve(undefined);
      },
    };
  }

  /** Call this when a sandbox has come to this node. */
  forget(keys: readonly string[]): void {
    for (const key of keys) this.#moved.delete(key);
  }

  #remember(key: string, nodeId: string): void {
    const entry = { nodeId };
    this.#moved.set(key, entry);
    this.#clock.after(FORWARD_MS, () => {
      if (this.#moved.get(key) === entry) this.#moved.delete(key);
    });
  }

  #wait(key: string, opened: Promise<void>): Promise<void> {
    const what = `sandbox ${key} is being moved to another node`;
    const toError = () => new AppError("sandbox_unavailable", what);
    return withTimeLimit(opened, { clock: this.#clock, ms: MAX_WAIT_MS, toError });
  }

  async #drain(keys: readonly string[]): Promise<void> {
    const ends = [...this.#requests].map(async (request) => {
      const leftMs = request.since + STREAM_MS - this.#clock.monotonic();
      if (leftMs <= 0 || !keys.includes(request.key)) return;
      const ended = new Promise<void>((resolve) => (request.onEnd = resolve));
      await withTimeLimit(ended, { clock: this.#clock, ms: leftMs });
    });
    await Promise.all(ends);
  }
}
