/** Gives a request the node of a durable sandbox whose own node does not respond. */
import {
  AppError,
  isAppError,
  isSandboxSummary,
  parseReference,
  type RecoveredSandbox,
  type RecoverRequest,
  refuseRecovery,
} from "../../../../domain/index.ts";
import type { SandboxLocation } from "../../sandboxes/cluster/cluster-find.ts";
import type { CopyDeps } from "./deps.ts";
import type { Takeovers } from "./takeovers.ts";

/** Longer than the failure detector needs to judge a node that has failed a request. */
export const VERDICT = { waitMs: 15_000, pollMs: 250 };

export class LostSandboxes {
  readonly #deps: CopyDeps;
  readonly #takeovers: Takeovers;

  constructor(deps: CopyDeps, takeovers: Takeovers) {
    this.#deps = deps;
    this.#takeovers = takeovers;
  }

  /**
   * Like `locateSandbox`, but a sandbox whose node is lost gets another one. The request waits for
   * the verdict on a node that has only just failed, because that node may be restarting.
   * @throws AppError as `locateSandbox` and `Takeovers.takeOver`
   */
  async findNode(reference: string, locate: () => Promise<SandboxLocation>): Promise<string> {
    const { inventory, nodes, sandboxes, clock, closing: signal } = this.#deps;
    const { key, nodeId: named } = parseReference(reference);
    const isSaved = () => named === undefined && inventory.saved.find("sandbox", key).length > 0;
    const deadline = clock.monotonic() + VERDICT.waitMs;
    for (;;) {
      try {
        const { nodeId, isEnded } = await locate();
        // An earlier sandbox may have had the name.
        if (!isEnded || !isSaved() || !this.#takeovers.findLost("sandbox", key)) return nodeId;
      } catch (error) {
        const isMissing =
          isAppError(error, "peer_unreachable") || isAppError(error, "sandbox_not_found");
        if (!isMissing || !isSaved() || clock.monotonic() > deadline) throw error;
      }
      const lost = this.#takeovers.findLost("sandbox", key);
      if (lost !== undefined) {
        const owner = await this.#takeovers.takeOver(lost);
        // This node may have committed the takeover for another node's request, and still be
        // completing it.
        if (owner === nodes.self) (await sandboxes.gate.enter(key))();
        return owner;
      }
      await clock.sleep(VERDICT.pollMs, { signal });
    }
  }

  /** @throws AppError as `SandboxService.recover` */
  async recover(key: string, { accept_data_loss }: RecoverRequest): Promise<RecoveredSandbox> {
    const { inventory, clock } = this.#deps;
    const recordId = this.#takeovers.findLost("sandbox", key);
    const { item, taken_at = "" } = inventory.saved.get(recordId ?? "")?.saved ?? {};
    if (recordId === undefined || item === undefined || !isSandboxSummary(item)) {
      const [known] = inventory.findSandboxes(key);
      if (known === undefined) throw new AppError("sandbox_not_found", `sandbox ${key} not found`);
      throw refuseRecovery(key, known.node_id, this.#deps.outages.isUp(known.node_id));
    }
    const nodeId = await this.#takeovers.takeOver(recordId, { force: accept_data_loss === true });
    const checkpoint_age_s = Math.max(0, Math.round((clock.now() - Date.parse(taken_at)) / 1_000));
    return {
      sandbox_id: item.sandbox_id,
      node_id: nodeId,
      checkpoint_at: taken_at,
      checkpoint_age_s,
    };
  }
}
