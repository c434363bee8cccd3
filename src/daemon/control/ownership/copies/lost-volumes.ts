/** Gives a volume with copies another node when its own node does not respond. */
import {
  isAppError,
  parseReference,
  unrecoverableError,
  type RecoverRequest,
  type VolumeInfo,
} from "../../../../domain/index.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";
import type { CopyDeps } from "./deps.ts";
import { VERDICT } from "./lost-sandboxes.ts";
import type { Takeovers } from "./takeovers.ts";

type Finder = Pick<NodeVolumes, "find" | "findNode">;

export class LostVolumes {
  readonly #deps: CopyDeps;
  readonly #takeovers: Takeovers;

  constructor(deps: CopyDeps, takeovers: Takeovers) {
    this.#deps = deps;
    this.#takeovers = takeovers;
  }

  /**
   * Like `NodeVolumes.findNode`, but a volume whose node is lost gets another one. The request
   * waits for the verdict on a node that has only just failed, because that node may be restarting.
   * @param preferred also the node that takes the volume over
   * @throws AppError as `Takeovers.takeOver`
   */
  async findNode(volumes: Finder, reference: string, preferred?: string) {
    const { inventory, nodes, clock, closing: signal } = this.#deps;
    const { key, nodeId: named } = parseReference(reference);
    const deadline = clock.monotonic() + VERDICT.waitMs;
    const isSaved = () => named === undefined && inventory.saved.find("volume", key).length > 0;
    while (isSaved() && clock.monotonic() < deadline) {
      if (await isReachable(volumes, key)) break;
      const lost = this.#takeovers.findLost("volume", key);
      if (lost !== undefined) {
        const owner = await this.#takeovers.takeOver(lost, preferred ? { node: preferred } : {});
        return owner === nodes.self ? undefined : owner;
      }
      await clock.sleep(VERDICT.pollMs, { signal });
    }
    return volumes.findNode(reference, preferred);
  }

  /** @throws AppError as `VolumeService.recover` */
  async recover(volumes: Finder, key: string, request: RecoverRequest): Promise<VolumeInfo> {
    const lost = this.#takeovers.findLost("volume", key);
    if (lost === undefined) {
      const { node_id } = await volumes.find(key);
      throw unrecoverableError(key, node_id, this.#deps.outages.isUp(node_id));
    }
    const force = request.accept_data_loss === true;
    return volumes.find(`${key}@${await this.#takeovers.takeOver(lost, { force })}`);
  }
}

const isReachable = (volumes: Finder, key: string): Promise<boolean> =>
  volumes.find(key).then(
    ({ unreachable }) => unreachable !== true,
    // The caller decides between duplicates.
    (error: unknown) => isAppError(error, "name_ambiguous"),
  );
