/**
 * Validates, merges and counts entries of other nodes. Entries that fail their schema go no
 * further.
 */
import { CLUSTER, isRecordKind, supersedes, type Catalog, type Entry } from "../../domain/index.ts";
import { Counts } from "../ports/counts.ts";
import type { Deps } from "../ports/ports.ts";
import { fromWire, type WireEntry } from "./messages.ts";
import { RefusedEntries } from "./refused.ts";

/** Shortest time between two log lines about invalid data of the same peer. */
const COMPLAIN_MS = 60_000;

/** Shortest time between two corrections of the same fact. */
const RESTATE_MS = 5_000;

type Heard = Pick<Entry, "kind" | "id" | "version">;

export interface IntakeDeps extends Deps {
  /**
   * Called when others have a later version of one of this node's own facts: it was published
   * before it was flushed, and lost when the host crashed. The fact must be written again above
   * that version.
   */
  readonly onForgotten?: (heard: Heard) => void;
}

export type RejectReason = "schema" | "owner" | "unknown" | "self" | "stranger";

export class Intake {
  readonly #deps: IntakeDeps;
  readonly #counts = new Counts();
  /** Entries of other nodes that this node could not read. */
  readonly refused: RefusedEntries;
  readonly #complained = new Map<string, number>();
  readonly #restated = new Map<string, number>();
  /** Entries that are being merged. They must not be published as this node's own changes. */
  readonly #arriving = new Set<string>();

  constructor(deps: IntakeDeps) {
    this.#deps = deps;
    this.refused = new RefusedEntries(deps);
  }

  /** Returns true once for an entry that came from another node. */
  cameIn(entry: Entry): boolean {
    return this.#arriving.delete(mark(entry));
  }

  /** Counts a batch that can't be decoded. */
  malformed(from: string): void {
    this.#complain("schema", { o: from, k: "batch", i: "?", n: 1 }, from);
  }

  /** Number of entries by result: merged, or the reason for refusing them. */
  counts(): Readonly<Record<string, number>> {
    return this.#counts.all();
  }

  /**
   * Returns the entries that may be merged, and the reasons against the others.
   * @param signer node that signed a published batch; undefined for fetched entries
   */
  check(
    wire: readonly WireEntry[],
    from: string,
    signer: string | undefined,
  ): { readonly good: readonly Entry[]; readonly bad: boolean } {
    const good: Entry[] = [];
    let bad = false;
    for (const wireEntry of wire) {
      const parsed = fromWire(wireEntry);
      const rejection =
        typeof parsed === "string" ? toRejectReason(parsed) : this.#refuse(parsed, signer);
      if (typeof parsed === "string") {
        this.refused.add(wireEntry, signer ?? this.#deps.members.findNode(from) ?? from);
      }
      if (rejection === undefined && typeof parsed !== "string") good.push(parsed.entry);
      else this.#complain(rejection ?? "schema", wireEntry, from);
      bad ||= rejection === "schema" || rejection === "owner";
    }
    return { good, bad };
  }

  /**
   * Merges entries that are newer than this catalog's, and returns them. @throws like Catalog.merge
   */
  async merge(entries: readonly Entry[]): Promise<readonly Entry[]> {
    const { catalog } = this.#deps;
    const newer = entries.filter((entry) => supersedes(entry, heldBy(catalog, entry)));
    if (newer.length === 0) return [];
    for (const entry of newer) this.#arriving.add(mark(entry));
    try {
      // Not flushed, because their author has them on its disk and they can be fetched again.
      const merged = await catalog.merge(newer, { sync: false });
      this.#counts.add("merged", merged.length);
      return merged;
    } finally {
      for (const entry of newer) this.#arriving.delete(mark(entry));
    }
  }

  #refuse({ entry }: { entry: Entry }, signer: string | undefined): RejectReason | undefined {
    const { members, catalog } = this.#deps;
    if (isRecordKind(entry.kind)) return entry.owner === CLUSTER ? undefined : "owner";
    if (entry.owner === CLUSTER) return "owner";
    if (signer !== undefined && signer !== entry.owner) return "owner";
    if (entry.owner === members.self) {
      if (!supersedes(entry, heldBy(catalog, entry))) return undefined;
      this.forgotten(entry);
      return "self";
    }
    return members.has(entry.owner) ? undefined : "stranger";
  }

  /** Handles an own fact that others have in a later version. */
  forgotten(heard: Heard): void {
    const nowMs = this.#deps.clock.monotonic();
    // Oldest first. A new member hears of all facts that a former member of its name has left.
    for (const [key, atMs] of this.#restated) {
      if (nowMs - atMs < RESTATE_MS) break;
      this.#restated.delete(key);
    }
    const key = `${heard.kind}\0${heard.id}`;
    if (this.#restated.has(key)) return;
    this.#restated.set(key, nowMs);
    this.#deps.onForgotten?.(heard);
  }

  #complain(rejection: RejectReason, { o, k, i }: WireEntry, from: string): void {
    const { clock, log } = this.#deps;
    this.#counts.add(rejection);
    // Facts of a removed node still circulate for a while.
    if (rejection === "stranger" || rejection === "unknown") return;
    const key = `${from} ${rejection}`;
    const nowMs = clock.monotonic();
    if (nowMs - (this.#complained.get(key) ?? -Infinity) < COMPLAIN_MS) return;
    this.#complained.set(key, nowMs);
    const fields = { from, entry: `${k}/${i}`, owner: o, reason: rejection };
    if (rejection === "self")
      log.warn("other nodes have a fact of this node that it does not know", fields);
    else log.warn("an entry of a peer was refused", fields);
  }
}

const toRejectReason = (parsed: "unknown" | "invalid"): RejectReason =>
  parsed === "unknown" ? "unknown" : "schema";

const mark = ({ owner, kind, id, version }: Entry): string =>
  `${kind}\0${id}\0${owner}\0${version}`;

export const heldBy = (catalog: Catalog, { owner, kind, id }: Entry): Entry | undefined =>
  catalog.get(owner, kind, id);
