/**
 * Publishes this node's changes at once. Changes during a message share the next one. Messages may
 * be lost, because this is only an optimisation of the change feed.
 */
import { LIMITS, isInventoryId, type Entry } from "../../domain/index.ts";
import type { Deps } from "../ports/ports.ts";
import { encode, toWire, type WireEntry } from "./messages.ts";

/** Size of a batch: below the transport's limit, with a margin for the envelope. */
const BATCH_CHARACTERS = 128 * 1024;
/** Delay that groups changes of one moment, such as a job's record and its facts. */
const MOMENT_MS = 2;
/**
 * Delay after the last batch until its state hash is published again. Nodes that have lost the
 * batch then notice.
 */
const ECHO_MS = 1_000;
/** Kinds that are written too often for echoes. The next write or probe brings the hash anyway. */
const RECURRING: ReadonlySet<string> = new Set(["session", "job-progress", "refs"]);

const entryKey = ({ owner, kind, id }: Entry): string => `${kind}\0${id}\0${owner}`;

export class Eager {
  readonly #deps: Deps;
  readonly #pending = new Map<string, WireEntry>();
  /** By fact: the held-back change, and when it may be sent. */
  readonly #heldBack = new Map<string, { entry: Entry; timer: { cancel(): void } }>();
  readonly #sentAt = new Map<string, number>();
  #timer: { cancel(): void } | undefined;
  #echo: { cancel(): void } | undefined;
  #owesEcho = false;
  #publishing = false;
  #stopped = false;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  push(entry: Entry): void {
    if (this.#stopped || this.#deps.members.others().length === 0) return;
    if (entry.kind === "job-progress" && entry.value !== undefined) this.#pushSlowly(entry);
    else this.#pushNow(entry);
  }

  /** Sends the pending changes, which no member can fetch from a node that has stopped. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#echo?.cancel();
    for (const { timer } of this.#heldBack.values()) timer.cancel();
    await this.#publish();
  }

  #pushNow(entry: Entry): void {
    // Each state of a sandbox becomes an event at the other nodes.
    const key = entryKey(entry) + (isInventoryId(entry.id) ? `\0${entry.version}` : "");
    this.#pending.delete(key);
    this.#pending.set(key, toWire(entry, this.#deps.clock.now()));
    this.#schedule();
  }

  /**
   * Limits progress facts, which are written many times per second, to the rate that pages can
   * show.
   */
  #pushSlowly(entry: Entry): void {
    const { clock } = this.#deps;
    const key = entryKey(entry);
    const held = this.#heldBack.get(key);
    if (held !== undefined) return void (held.entry = entry);
    const leftMs =
      (this.#sentAt.get(key) ?? -Infinity) + LIMITS.progressSpreadMs - clock.monotonic();
    const send = (latest: Entry) => {
      this.#sentAt.delete(key);
      this.#sentAt.set(key, clock.monotonic());
      if (this.#sentAt.size > 1_000) this.#sentAt.delete(this.#sentAt.keys().next().value ?? "");
      this.#pushNow(latest);
    };
    if (leftMs <= 0) return send(entry);
    const timer = clock.after(leftMs, () => {
      const latest = this.#heldBack.get(key)?.entry ?? entry;
      this.#heldBack.delete(key);
      if (!this.#stopped) send(latest);
    });
    this.#heldBack.set(key, { entry, timer });
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#publishing || this.#stopped) return;
    this.#timer = this.#deps.clock.after(MOMENT_MS, () => {
      this.#timer = undefined;
      void this.#publish();
    });
  }

  #echoLater(): void {
    const { transport, catalog, clock, log } = this.#deps;
    this.#echo?.cancel();
    if (this.#stopped || !this.#owesEcho) return;
    this.#echo = clock.after(ECHO_MS, () => {
      this.#owesEcho = false;
      transport
        .publish("changes", encode({ v: 1, h: catalog.stateHash(), e: [] }))
        .catch((error: unknown) => log.debug("the state was not published", { err: error }));
    });
  }

  async #publish(): Promise<void> {
    const { transport, catalog, log } = this.#deps;
    this.#publishing = true;
    try {
      while (this.#pending.size > 0) {
        const entries: WireEntry[] = [];
        let characters = 0;
        for (const [key, entry] of this.#pending) {
          const length = JSON.stringify(entry).length;
          if (entries.length > 0 && characters + length > BATCH_CHARACTERS) break;
          this.#pending.delete(key);
          this.#owesEcho ||= !RECURRING.has(entry.k);
          // An entry that is too large for a message is fetched by the others after the echo.
          if (length > BATCH_CHARACTERS) continue;
          characters += length;
          entries.push(entry);
        }
        if (entries.length === 0) continue;
        await transport.publish("changes", encode({ v: 1, h: catalog.stateHash(), e: entries }));
      }
    } catch (error) {
      log.debug("changes could not be published; the other nodes will fetch them", { err: error });
    } finally {
      this.#publishing = false;
      if (this.#pending.size > 0) this.#schedule();
      else this.#echoLater();
    }
  }
}
