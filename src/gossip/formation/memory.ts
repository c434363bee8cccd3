/** What a node must remember across restarts so that it never helps to found a second cluster. */
import { z } from "zod";
import { KeyedLock, type Catalog } from "../../domain/index.ts";
import { attemptSchema, type Attempt } from "./messages.ts";

const KEY = "formation";

const rowSchema = z.looseObject({
  /** The last cluster that this node has been in, or of which a member has talked to this node. */
  cluster_id: z.string().optional(),
  /** The attempts of other nodes to which this node has agreed, and which may have succeeded. */
  promises: z.array(attemptSchema),
});
type Row = z.infer<typeof rowSchema>;

/** A row that cannot be read may have named a cluster. */
const UNREADABLE: Row = { cluster_id: "unknown", promises: [] };

export class Memory {
  readonly #catalog: Pick<Catalog, "table">;
  readonly #lock = new KeyedLock();
  #row: Row = { promises: [] };
  /** A cluster that has been seen counts at once, even if the disk refuses the row. */
  #seen: string | undefined;

  constructor(catalog: Pick<Catalog, "table">) {
    this.#catalog = catalog;
  }

  async load(): Promise<void> {
    const stored = await this.#catalog.table("setting").get(KEY);
    if (stored !== undefined) this.#row = rowSchema.safeParse(stored).data ?? UNREADABLE;
  }

  get clusterId(): string | undefined {
    return this.#seen ?? this.#row.cluster_id;
  }

  get promises(): readonly Attempt[] {
    return this.#row.promises;
  }

  async noteCluster(clusterId: string): Promise<void> {
    this.#seen = clusterId;
    // A node that knows a cluster refuses every attempt, so its promises are no longer needed.
    await this.#update((row) =>
      row.cluster_id === clusterId ? row : { cluster_id: clusterId, promises: [] },
    );
  }

  addPromise(attempt: Attempt): Promise<void> {
    return this.#update((row) => ({
      ...row,
      promises: [...row.promises.filter(({ id }) => id !== attempt.id), attempt],
    }));
  }

  dropPromises(ended: readonly Attempt[]): Promise<void> {
    return this.#update((row) => {
      const promises = row.promises.filter(({ id }) => !ended.some((other) => other.id === id));
      return promises.length === row.promises.length ? row : { ...row, promises };
    });
  }

  #update(change: (row: Row) => Row): Promise<void> {
    return this.#lock.run(KEY, async () => {
      const next = change(this.#row);
      if (next === this.#row) return;
      await this.#catalog.table("setting").put(KEY, next);
      this.#row = next;
    });
  }
}
