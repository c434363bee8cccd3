/**
 * Takes messages across a broken link, through one member that reaches both ends. No other member
 * pays for the broken link. The receiver believes the relay about the sender, as it believes every
 * member about the entries of its change feed.
 */
import { z } from "zod";
import { AppError, type Clock, type Random } from "../../domain/index.ts";
import { decodeJson, encodeJson } from "../ports/json-body.ts";
import { pickOne } from "../ports/pick.ts";
import type { PeerId, Transport } from "../ports/ports.ts";
import type { Message } from "./direct.ts";
import { TOPICS } from "./protocols.ts";

/** Time for each of the two steps. */
const STEP_MS = 1_000;
/** Pause before another relay is tried. Perhaps no member reaches the receiver. */
const RETRY_MS = 1_000;
const LINE_FEED = 10;
const MAX_HEADER_BYTES = 1_024;

/** A request is this header on one line, and then the message. */
export const headerSchema = z.looseObject({
  from: z.string(),
  to: z.string(),
  topic: z.enum(TOPICS),
});

export interface RelayDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly transport: Pick<Transport, "peerId" | "request" | "handle">;
  /** Returns the members to which this node can send directly. */
  readonly listReachable: () => readonly PeerId[];
  readonly onMessage: (from: PeerId, message: Message) => void;
}

export class Relays {
  readonly #deps: RelayDeps;
  /** By receiver. Messages keep their order while they take the same relay. */
  readonly #relays = new Map<PeerId, PeerId>();
  /** Receivers whose relay has failed recently. */
  readonly #paused = new Set<PeerId>();

  constructor(deps: RelayDeps) {
    this.#deps = deps;
    deps.transport.handle("relay", (_relay, request) => this.#respond(request));
  }

  /** Resolves with false if the receiver has not confirmed the message. Never rejects. */
  async send(to: PeerId, { topic, body }: Message): Promise<boolean> {
    const { transport, clock } = this.#deps;
    const relay = this.#paused.has(to) ? undefined : this.#choose(to);
    if (relay === undefined) return false;
    const header = encodeJson({ from: transport.peerId, to, topic });
    const request = Buffer.concat([header, Uint8Array.of(LINE_FEED), body]);
    try {
      await transport.request(relay, "relay", request, { timeoutMs: 2 * STEP_MS });
      return true;
    } catch {
      if (this.#relays.get(to) !== relay) return false;
      this.#relays.delete(to);
      this.#paused.add(to);
      clock.after(RETRY_MS, () => this.#paused.delete(to));
      return false;
    }
  }

  /** Forgets the relays to former members. */
  setMembers(members: ReadonlySet<PeerId>): void {
    for (const to of this.#relays.keys()) if (!members.has(to)) this.#relays.delete(to);
  }

  #choose(to: PeerId): PeerId | undefined {
    const reachable = this.#deps.listReachable();
    const known = this.#relays.get(to);
    if (known !== undefined && reachable.includes(known)) return known;
    const relay = pickOne(this.#deps.random, reachable);
    if (relay !== undefined) this.#relays.set(to, relay);
    return relay;
  }

  /** @throws AppError wire_invalid, peer_unreachable */
  async #respond(request: Uint8Array): Promise<Uint8Array> {
    const { transport, listReachable, onMessage } = this.#deps;
    const length = request.indexOf(LINE_FEED) + 1;
    const header = request.subarray(0, length);
    const what = "a relayed message";
    const { from, to, topic } = decodeJson(headerSchema, header, what, MAX_HEADER_BYTES);
    if (to === transport.peerId) {
      onMessage(from, { topic, body: request.subarray(length) });
      return new Uint8Array();
    }
    if (!listReachable().includes(to)) {
      throw new AppError("peer_unreachable", `the relay does not reach peer ${to} either`);
    }
    return transport.request(to, "relay", request, { timeoutMs: STEP_MS });
  }
}
