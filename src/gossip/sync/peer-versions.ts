/** Collects the versions of a peer's entries, to report how its catalog differs from this one. */
import {
  ENTRY_SCHEMAS,
  type Catalog,
  type Clock,
  type Divergence,
  type EntryKind,
} from "../../domain/index.ts";

const COMPARED_PER_TURN = 5_000;
const MAX_LISTED_ENTRIES = 10;

export type Difference = Pick<Divergence, "count" | "entries">;

export class PeerVersions {
  readonly #catalog: Pick<Catalog, "get" | "list">;
  /** By kind, owner and id. A joined key for each entry would take several times the memory. */
  readonly #versions = new Map(
    Object.keys(ENTRY_SCHEMAS).map((kind) => [
      kind as EntryKind,
      new Map<string, Map<string, number>>(),
    ]),
  );

  constructor(catalog: Pick<Catalog, "get" | "list">) {
    this.#catalog = catalog;
  }

  add(owner: string, kind: EntryKind, id: string, version: number): void {
    const owners = this.#versions.get(kind);
    const ids = owners?.get(owner) ?? new Map<string, number>();
    // The catalog's own string of the id is in memory anyway.
    owners?.set(owner, ids.set(this.#catalog.get(owner, kind, id)?.id ?? id, version));
  }

  /** Counts the live entries that differ, in both directions, and names the first ones. */
  async difference(clock: Pick<Clock, "sleep">): Promise<Difference> {
    const entries: Divergence["entries"] = [];
    let [count, compared] = [0, 0];
    for (const pair of this.#pairs()) {
      if (pair !== undefined && ++count <= MAX_LISTED_ENTRIES) entries.push(pair);
      if (++compared % COMPARED_PER_TURN === 0) await clock.sleep(0);
    }
    return { count, entries };
  }

  /** Yields once for each entry of either side: both versions, or undefined if all is well. */
  *#pairs(): Iterable<Divergence["entries"][number] | undefined> {
    for (const [kind, owners] of this.#versions) {
      for (const { owner, id, version: here } of this.#catalog.list(kind)) {
        const there = owners.get(owner)?.get(id) ?? 0;
        yield there === here ? undefined : { owner, kind, id, here, there };
      }
      for (const [owner, ids] of owners) {
        for (const [id, there] of ids) {
          const isHere = this.#catalog.get(owner, kind, id) !== undefined;
          yield isHere ? undefined : { owner, kind, id, here: 0, there };
        }
      }
    }
  }
}
