/**
 * Lets the pulls of a node wait together for a registry that responds with 429. While the registry
 * refuses, its requests wait in one queue, and only the first is sent when a pause ends.
 */
import {
  AppError,
  KeyedLock,
  RATE_LIMITED,
  backoffMs,
  type Clock,
  type Log,
  type RegistryWait,
} from "../../domain/index.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { TooManyRequests } from "./retry.ts";

/** Docker Hub limits only manifests, so the layers of pulls that have begun must not wait too. */
type Resource = "manifests" | "blobs";

export interface LimitedRequest<T> {
  readonly resource: Resource;
  /** False for HEAD, which may succeed while the limit lasts. */
  readonly isCounted: boolean;
  readonly signal: AbortSignal;
  readonly send: () => Promise<T>;
}

export interface PullOptions {
  readonly registry: string;
  /** Registries limit each login by itself, and no project may delay the pulls of another. */
  readonly account: string;
  /** Longest wait of one request. */
  readonly maxWaitMs: number;
  readonly onWait: ((wait: RegistryWait | undefined) => void) | undefined;
}

/** The state of one limit of a registry. */
class Limit {
  readonly queue = new KeyedLock();
  /** Requests in the queue. */
  waiting = 0;
  /** Refusals since the last counted request that succeeded. */
  refusals = 0;
  /** End of the pause, by the monotonic clock. */
  untilMs = -Infinity;
  /** End of the pause as a time of day. Undefined unless the last response was a refusal. */
  retryAt: string | undefined;
}

interface Account extends Readonly<Record<Resource, Limit>> {
  /** One for each open pull. */
  readonly listeners: Set<() => void>;
}

interface LimitDeps {
  readonly clock: Clock;
  readonly log: Log;
}

export class RateLimits {
  readonly #deps: LimitDeps;
  readonly #accounts = new Map<string, Account>();

  constructor(deps: LimitDeps) {
    this.#deps = deps;
  }

  /** The caller must close the result. */
  open(options: PullOptions): PullLimits {
    const staleMs = this.#deps.clock.monotonic() - SOURCE_LIMITS.ratePause.maxMs;
    for (const [key, { listeners, manifests, blobs }] of this.#accounts) {
      const isStale = Math.max(manifests.untilMs, blobs.untilMs) < staleMs;
      if (listeners.size === 0 && isStale) this.#accounts.delete(key);
    }
    const key = JSON.stringify([options.registry, options.account]);
    const account = this.#accounts.get(key) ?? {
      manifests: new Limit(),
      blobs: new Limit(),
      listeners: new Set<() => void>(),
    };
    this.#accounts.set(key, account);
    return new PullLimits(this.#deps, account, options);
  }
}

/** Sends the requests of one pull. */
export class PullLimits {
  readonly #deps: LimitDeps;
  readonly #account: Account;
  readonly #options: PullOptions;
  /** This pull's requests in the queues. */
  readonly #waiting = new Set<{ limit: Limit; giveUpMs: number; stop: AbortController }>();
  #reportedAt: string | undefined;

  constructor(deps: LimitDeps, account: Account, options: PullOptions) {
    this.#deps = deps;
    this.#account = account;
    this.#options = options;
    account.listeners.add(this.#update);
  }

  close(): void {
    this.#account.listeners.delete(this.#update);
    this.#report(undefined);
  }

  /**
   * Repeats the request until the registry no longer refuses it.
   * @throws AppError registry_unavailable reason `rate_limited` if the pause ends too late; the
   * request's other errors; the signal's reason
   */
  async send<T>(request: LimitedRequest<T>): Promise<T> {
    const limit = this.#account[request.resource];
    if (limit.refusals === 0 && limit.waiting === 0) {
      try {
        return await request.send();
      } catch (error) {
        if (!(error instanceof TooManyRequests)) throw error;
        // Requests that were sent together count as one refusal.
        this.#pause(limit, error, Math.max(1, limit.refusals));
      }
    }
    const giveUpMs = this.#deps.clock.monotonic() + this.#options.maxWaitMs;
    const waiter = { limit, giveUpMs, stop: new AbortController() };
    const signal = AbortSignal.any([request.signal, waiter.stop.signal]);
    this.#waiting.add(waiter);
    if (++limit.waiting === 1) this.#updateAll();
    else this.#update();
    try {
      // A refused request goes to the end of the queue, so that it can't hold up the others for ever.
      for (;;) {
        const attempt = () => this.#attempt(limit, request, signal);
        const sent = await limit.queue.run("", attempt, { signal });
        if (sent !== undefined) return sent.response;
      }
    } finally {
      this.#waiting.delete(waiter);
      if (--limit.waiting === 0) this.#updateAll();
      else this.#update();
    }
  }

  /** Returns undefined after another refusal. */
  async #attempt<T>(limit: Limit, request: LimitedRequest<T>, signal: AbortSignal) {
    const { clock } = this.#deps;
    while (limit.untilMs > clock.monotonic())
      await clock.sleep(limit.untilMs - clock.monotonic(), { signal });
    try {
      const response = await request.send();
      if (request.isCounted) limit.refusals = 0;
      this.#resume(limit);
      return { response };
    } catch (error) {
      if (error instanceof TooManyRequests) return this.#pause(limit, error, limit.refusals + 1);
      if (!signal.aborted) this.#resume(limit);
      throw error;
    }
  }

  #pause(limit: Limit, { retryAfterMs }: TooManyRequests, refusals: number): undefined {
    const { clock, log } = this.#deps;
    const { ratePause, rateRetryAfterCapMs } = SOURCE_LIMITS;
    const pauseMs = retryAfterMs
      ? Math.min(retryAfterMs, rateRetryAfterCapMs)
      : backoffMs(ratePause, refusals);
    if (limit.refusals === 0) {
      const fields = { host: this.#options.registry, pause_ms: pauseMs };
      log.warn("a registry limits requests, so its pulls wait", fields);
    }
    limit.refusals = refusals;
    limit.untilMs = Math.max(limit.untilMs, clock.monotonic() + pauseMs);
    limit.retryAt = new Date(clock.now() + limit.untilMs - clock.monotonic()).toISOString();
    this.#updateAll();
  }

  #resume(limit: Limit): void {
    // A request that was sent before the limit began may have started a new pause meanwhile.
    if (limit.retryAt === undefined || limit.untilMs > this.#deps.clock.monotonic()) return;
    limit.retryAt = undefined;
    this.#updateAll();
  }

  #updateAll(): void {
    for (const update of this.#account.listeners) update();
  }

  readonly #update = (): void => {
    const own = [...this.#waiting];
    for (const { limit, giveUpMs, stop } of own) {
      if (limit.untilMs > giveUpMs) stop.abort(this.#toError(limit));
    }
    // A pull without a request of its own may wait for the layers that another pull downloads.
    const { blobs } = this.#account;
    const limits = [...own.map(({ limit }) => limit), ...(blobs.waiting > 0 ? [blobs] : [])];
    this.#report(limits.find(({ retryAt }) => retryAt !== undefined)?.retryAt);
  };

  #report(retry_at: string | undefined): void {
    if (retry_at === this.#reportedAt) return;
    this.#reportedAt = retry_at;
    const { registry, onWait } = this.#options;
    onWait?.(retry_at === undefined ? undefined : { registry, retry_at });
  }

  #toError({ untilMs, retryAt }: Limit): AppError {
    const { registry: host } = this.#options;
    const message = `registry ${host}: responded with 429: too many requests; a login may raise its limit`;
    const retry_after_ms = Math.max(0, Math.ceil(untilMs - this.#deps.clock.monotonic()));
    return new AppError("registry_unavailable", message, {
      meta: { host, reason: RATE_LIMITED, retry_at: retryAt, retry_after_ms },
    });
  }
}
