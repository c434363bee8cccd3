/** Collects what this node knows about the holders of an on-demand template or a snapshot. */
import type { HolderSight, NodeFact, TemplateRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";

export interface HolderSightDeps extends NodeDeps<"clock" | "catalog" | "nodes"> {
  readonly records: Pick<Records, "get">;
  readonly isInBucket?: (digest: string) => boolean;
  /** A holder that is down for this long is replaced. */
  readonly repairAfterMs: number;
}

export class HolderSights {
  readonly #deps: HolderSightDeps;
  readonly #onOverdue: () => void;
  /** By node: whether it is still awaited since this node noticed its absence. */
  readonly #absences = new Map<string, { isAwaited: boolean; cancel(): void }>();

  /** @param onOverdue called when a node has been down for too long */
  constructor(deps: HolderSightDeps, onOverdue: () => void) {
    this.#deps = deps;
    this.#onOverdue = onOverdue;
  }

  /** Call this when the health of a node may have changed. */
  see(nodeId: string): void {
    if (this.#deps.nodes.get(nodeId)?.healthy !== true) return;
    this.#absences.get(nodeId)?.cancel();
    this.#absences.delete(nodeId);
  }

  stop(): void {
    for (const absence of this.#absences.values()) absence.cancel();
  }

  of({ artifact_id: id = "" }: TemplateRecord, nodes: readonly NodeFact[]): HolderSight {
    const { catalog, records } = this.#deps;
    const artifact = records.get("artifact", id);
    return {
      nodes,
      artifact,
      isMember: (nodeId) => this.#deps.nodes.isMember(nodeId),
      isAwaited: this.isAwaited,
      isInBucket: () => this.#deps.isInBucket?.(artifact?.digest ?? "") === true,
      isWhole(nodeId) {
        const held = catalog.get(nodeId, "holding", id)?.value;
        const isLeaving = artifact?.cleaned_by?.includes(nodeId) === true;
        return held?.complete === true && held.digest === artifact?.digest && !isLeaving;
      },
    };
  }

  /** Reports whether a node that is down has been away too briefly to be replaced. */
  isAwaited = (nodeId: string): boolean => {
    const known = this.#absences.get(nodeId);
    if (known !== undefined) return known.isAwaited;
    const timer = this.#deps.clock.after(this.#deps.repairAfterMs, () => {
      absence.isAwaited = false;
      this.#onOverdue();
    });
    const absence = { isAwaited: true, cancel: () => timer.cancel() };
    this.#absences.set(nodeId, absence);
    return true;
  };
}
