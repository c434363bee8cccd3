/**
 * The latest invalid messages from peers, so that an operator can see what an incompatible or
 * hostile peer sends. Kept only in memory, and never passed on.
 */
import { LRUCache } from "lru-cache";
import { WEBHOOK_SECRET_PREFIX, errorText, type Clock, type Log } from "../../domain/index.ts";
import type { PeerId, QuarantinedMessage } from "./ports.ts";
import { createThrottle } from "./throttle.ts";

const KEPT = 64;
const CONTENT_BYTES = 4_096;
const REASON_CHARACTERS = 500;
/** Channels that carry tokens, keys and registry passwords: their content is not kept. */
const SECRET: ReadonlySet<QuarantinedMessage["channel"]> = new Set(["join", "ask", "lane"]);

export class Quarantine {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #mayLog: (key: string) => boolean;
  /** Repeats from a peer share one entry. */
  readonly #kept = new LRUCache<string, QuarantinedMessage>({ max: KEPT });

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#clock = clock;
    this.#log = log;
    this.#mayLog = createThrottle(clock);
  }

  /** @param sizeBytes size of the whole message, when `body` is only its beginning */
  add(
    peer: PeerId,
    channel: QuarantinedMessage["channel"],
    body: Uint8Array,
    why: unknown,
    sizeBytes = body.length,
  ): void {
    const reason = describeReason(why);
    const key = `${peer} ${channel} ${reason}`;
    const count = (this.#kept.get(key)?.count ?? 0) + 1;
    // A copy, because a view would keep the whole message in memory.
    const start = new Uint8Array(body.subarray(0, CONTENT_BYTES));
    // A webhook's record has its secret before its address, which may be secret too.
    const isSecret = SECRET.has(channel) || Buffer.from(start).includes(WEBHOOK_SECRET_PREFIX);
    const content = isSecret ? new Uint8Array() : start;
    const at = this.#clock.now();
    this.#kept.set(key, { at, peer, channel, reason, count, sizeBytes, content });
    if (!this.#mayLog(`${peer} ${channel}`)) return;
    const fields = { peer, channel, reason, size_bytes: sizeBytes };
    this.#log.warn("refused an invalid message from a peer", fields);
  }

  /** Newest first. */
  all(): readonly QuarantinedMessage[] {
    return [...this.#kept.values()];
  }
}

/** Leaves out the text of a JSON.parse error: it quotes the message, which may hold a secret. */
function describeReason(why: unknown): string {
  const isNoJson = why instanceof Error && why.cause instanceof SyntaxError;
  return (isNoJson ? `${why.message}: it is not JSON` : errorText(why)).slice(0, REASON_CHARACTERS);
}
