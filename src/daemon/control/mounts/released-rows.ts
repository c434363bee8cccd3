/**
 * Converts the rows that 0.3.0 and its clients have made. This is no migration, because such rows
 * also arrive later, and because a volume on a member with 0.3.0 delays its users' conversion.
 */
import { convertReleased, qualifiedName, supportsMounts } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { RESYNC_MS, type WorkQueue } from "../work/work-queue.ts";

interface RowDeps extends NodeDeps<"nodeId" | "nodes" | "queues" | "hub"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "findRow" | "update">;
  readonly inventory: Pick<Inventory, "findVolumes">;
}

export class ReleasedRows {
  readonly queue: WorkQueue;
  readonly #deps: RowDeps;
  /** Sandboxes that wait for another member's upgrade. */
  readonly #waiting = new Set<string>();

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
        deps.nodes.onChange(() => [...this.#waiting].forEach((id) => this.queue.add(id))),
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
    const { sandboxes, inventory, nodes, nodeId } = this.#deps;
    const { info, spec } = sandboxes.findRow(id) ?? {};
    this.#waiting.delete(id);
    if (info === undefined || spec === undefined || info.status === "STARTING") return undefined;
    const change = convertReleased(info, spec, options);
    // Only 0.3.0's docker-api can serve the volumes of such a member.
    const isServable = (change?.fields.mounts ?? [])
      .flatMap(({ name }) => inventory.findVolumes(qualifiedName(info.project, name)))
      .every(({ node_id }) => node_id === nodeId || supportsMounts(nodes.get(node_id)));
    if (!isServable) this.#waiting.add(id);
    return isServable ? change : undefined;
  }
}
