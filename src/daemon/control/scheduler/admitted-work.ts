/** Admits and counts the work that adds sandboxes or volumes to this node: starts, forks and moves. */
import { AppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

interface AdmissionDeps extends NodeDeps<"nodeId" | "members"> {
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export class AdmittedWork {
  readonly #deps: AdmissionDeps;
  #pending = 0;

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
  }

  /** Admitted work that has not ended. Its sandboxes or volumes may be in no list yet. */
  get pending(): number {
    return this.#pending;
  }

  /**
   * Runs work that adds sandboxes or volumes to this node. The scheduling node may not have heard
   * of a drain yet, so this node has the last word.
   * @param options.despiteDrain for a temporary guest, or a volume that a sandbox here needs
   * @throws AppError daemon_draining, no_capacity
   */
  async admit<T>(
    what: "sandboxes" | "volumes",
    work: () => Promise<T>,
    { despiteDrain = false } = {},
  ): Promise<T> {
    const { nodeId, members, refuseWhenDraining } = this.#deps;
    refuseWhenDraining();
    if (members.isDrained(nodeId) && !despiteDrain) {
      throw new AppError("no_capacity", `node ${nodeId} is drained, and takes no new ${what}`);
    }
    this.#pending++;
    try {
      return await work();
    } finally {
      this.#pending--;
    }
  }
}
