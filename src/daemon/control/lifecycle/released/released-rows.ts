/**
 * Converts the rows that 0.3.0 and its clients have made. This is no migration, because such rows
 * also arrive later: from those clients, and from the checkpoints that 0.3.0 has saved.
 */
import { convertReleased } from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import { RESYNC_MS, type WorkQueue } from "../../../../system/work/work-queue.ts";

export interface RowDeps extends NodeDeps<"queues" | "hub"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "findRow" | "update">;
}

export class ReleasedRows {
  readonly queue: WorkQueue;
  readonly #deps: RowDeps;

  constructor(deps: RowDeps) {
    this.#deps = deps;
    this.queue = deps.queues.create({
      name: "released-rows",
      concurrency: Infinity,
      resyncMs: RESYNC_MS,
      list: () => deps.sandboxes.list().map(({ sandbox_id }) => sandbox_id),
      watch: () => [
        deps.hub.subscribe(({ type, subject, data }) => {
          if (type === "sandbox" && data["arrived"] === true) this.queue.add(subject);
        }),
      ],
      isDue: (id) => this.#plan(id) !== undefined,
      run: (id) => this.convert(id),
    });
  }

  /** See `convertReleased`. @throws AppError catalog_degraded */
  async convert(id: string, options?: { readonly isNew: boolean }): Promise<void> {
    if (this.#plan(id) === undefined) return;
    await this.#deps.sandboxes.update(id, () => this.#plan(id, options) ?? { fields: {} });
  }

  #plan(id: string, options?: { readonly isNew: boolean }) {
    const { info, spec } = this.#deps.sandboxes.findRow(id) ?? {};
    if (info === undefined || spec === undefined || info.status === "STARTING") return undefined;
    return convertReleased(info, spec, options);
  }
}
