/** Keeps a change that the client repeats by itself from taking effect twice. */
import { randomUUID } from "node:crypto";
import { isAppError } from "../../domain/core.ts";

/** No later sandbox gets an id that a node has made. */
const UNIQUE_TARGET = /^\/v1\/sandboxes\/sb-[0-9a-f]{24}$/;
const KEY = "idempotency-key";

interface Request {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly stream?: unknown;
  readonly awaitsRestart?: boolean | undefined;
}

/** The attempts of one request. */
export class Attempts {
  /** The key that this client has chosen. */
  readonly #key: string | undefined;
  readonly #isCounted: boolean;
  /** The failures after which the daemon may have served the request. */
  readonly #cuts: Error[] = [];

  constructor(path: string, { method, headers = {}, stream, awaitsRestart }: Request) {
    const isRepeatable = awaitsRestart !== false;
    this.#isCounted = isRepeatable && method === "DELETE" && !UNIQUE_TARGET.test(path);
    const isWrite = isRepeatable && method === "PUT" && stream instanceof Uint8Array;
    const hasKey = Object.keys(headers).some((name) => name.toLowerCase() === KEY);
    this.#key = (this.#isCounted || isWrite) && !hasKey ? randomUUID() : undefined;
  }

  /** The headers to add to the next attempt. */
  get headers(): Record<string, string> {
    const { length } = this.#cuts;
    // A key of the caller may have been used before, so its first attempt is not known to be one.
    const hasNumber = this.#isCounted && (this.#key !== undefined || length > 0);
    return {
      ...(this.#key !== undefined && { [KEY]: this.#key }),
      ...(hasNumber && { "idempotency-attempt": String(length + 1) }),
    };
  }

  noteCut(error: Error): void {
    this.#cuts.push(error);
  }

  /** Whether the daemon cannot tell yet what has become of an earlier attempt. */
  isUndecided(error: unknown): boolean {
    if (this.#cuts.length === 0) return false;
    return (
      isAppError(error, "idempotency_in_progress") ||
      (this.#isCounted && isAppError(error, "peer_unreachable"))
    );
  }

  /** If the outcome stays unknown, the call fails as any other call that was cut off. */
  explain(error: Error): Error {
    const isUnknown = isAppError(error, "idempotency_outcome_unknown") || this.isUndecided(error);
    return (isUnknown ? this.#cuts[0] : undefined) ?? error;
  }
}
