/** Knows which nodes have been down for so long that others take their place. */
import { NO_OWNER } from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";

interface Deps extends NodeDeps<"clock" | "nodes"> {
  readonly repairAfterMs: number;
}

export class Outages {
  readonly #deps: Deps;
  /** Monotonic times since which nodes are known to be down. */
  readonly #since = new Map<string, number>();

  constructor(deps: Deps) {
    this.#deps = deps;
    deps.nodes.onChange((nodeId) => void this.isLasting(nodeId));
  }

  isUp = (nodeId: string): boolean => this.#deps.nodes.get(nodeId)?.healthy === true;

  isLasting(nodeId: string): boolean {
    if (nodeId === NO_OWNER) return true;
    const { clock, repairAfterMs } = this.#deps;
    if (this.isUp(nodeId)) {
      this.#since.delete(nodeId);
      return false;
    }
    const since = this.#since.get(nodeId) ?? clock.monotonic();
    this.#since.set(nodeId, since);
    return clock.monotonic() - since >= repairAfterMs;
  }
}
