/**
 * Remembers entries of other nodes that this node could not read, as it may during an upgrade. Each
 * may be a reference to data on this node. It is forgotten when a later version of the entry
 * arrives, when its sender no longer has it, or when the sender leaves the cluster.
 */
import { CLUSTER, ENTRY_SCHEMAS, type EntryKind } from "../../domain/index.ts";
import type { Deps, RefusedEntry } from "../ports/ports.ts";
import type { WireEntry } from "./messages.ts";

/** Limit for remembered entries. */
const MAX_REFUSED = 1_000;

const entryKey = ({ o, k, i }: Pick<WireEntry, "o" | "k" | "i">): string => `${k}\0${i}\0${o}`;

export class RefusedEntries {
  readonly #deps: Pick<Deps, "catalog" | "members">;
  readonly #held = new Map<string, RefusedEntry>();

  constructor(deps: Pick<Deps, "catalog" | "members">) {
    this.#deps = deps;
  }

  /** @param from member that sent the entry */
  add(entry: WireEntry, from: string): void {
    const { o: owner, k: kind, i: id, n: version } = entry;
    const key = entryKey(entry);
    const known = this.#held.get(key);
    if (known !== undefined && known.version > version) return;
    // A deletion can be read even if its kind is unknown.
    if (entry.x === undefined) this.#held.delete(key);
    else if (known !== undefined || this.#held.size < MAX_REFUSED) {
      this.#held.set(key, { owner, kind, id, version, from });
    }
  }

  /**
   * Forgets the member's entries, because both nodes have the same state and this node lacks them.
   */
  agreed(nodeId: string): void {
    for (const [key, { from }] of this.#held) if (from === nodeId) this.#held.delete(key);
  }

  all(): readonly RefusedEntry[] {
    for (const [key, entry] of this.#held) if (this.#isOver(entry)) this.#held.delete(key);
    return [...this.#held.values()];
  }

  #isOver({ owner, kind, id, version, from }: RefusedEntry): boolean {
    const { catalog, members } = this.#deps;
    if (!members.has(from) || (owner !== CLUSTER && !members.has(owner))) return true;
    if (!Object.hasOwn(ENTRY_SCHEMAS, kind)) return false;
    return (catalog.get(owner, kind as EntryKind, id)?.version ?? 0) >= version;
  }
}
