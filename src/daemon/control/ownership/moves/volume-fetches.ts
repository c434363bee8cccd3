/** Brings a volume to the node on which a sandbox is about to start: the volume's node moves it. */
import { AppError, KeyedLock, isAppError } from "../../../../domain/index.ts";
import { pollUntilDone } from "../../transfer/transfer-rpc.ts";
import type { SideDeps } from "./deps.ts";

/** How long a start waits for another move or change of its volume. */
const BUSY = { maxMs: 60_000, pollMs: 200 } as const;

export class VolumeFetches {
  readonly #deps: SideDeps;
  readonly #lock = new KeyedLock();

  constructor(deps: SideDeps) {
    this.#deps = deps;
  }

  isWanted = (key: string): boolean => this.#lock.isBusy(key);

  /** @throws AppError as `Moves.bringHere` */
  bringHere(key: string): Promise<void> {
    const { clock, closing: signal } = this.#deps;
    const work = async (): Promise<void> => {
      for (const deadline = clock.monotonic() + BUSY.maxMs; ;) {
        const obstacle = await this.#attempt(key, signal);
        if (obstacle === undefined) return;
        if (clock.monotonic() >= deadline) throw obstacle;
        await clock.sleep(BUSY.pollMs, { signal });
      }
    };
    return this.#lock.run(key, work, { signal });
  }

  /** @returns an error that another attempt may not have */
  async #attempt(key: string, signal: AbortSignal): Promise<AppError | undefined> {
    const { volumes, nodes, client, clock, findVolumeNode } = this.#deps;
    const node_id = volumes.has(key) ? undefined : await findVolumeNode(key);
    try {
      volumes.assertNotHeld(key);
      if (node_id !== undefined) {
        const request = { key, to: nodes.self };
        await pollUntilDone(clock, () => client.call(node_id, "sendVolume", request, { signal }));
      }
      volumes.assertNotHeld(key);
      volumes.require(key);
      return undefined;
    } catch (error) {
      if (!isAppError(error)) throw error;
      if (error.code === "move_in_progress" || error.code === "volume_busy") return error;
      // The volume has left that node since the search.
      if (error.code === "volume_not_found" && node_id !== undefined) return error;
      if (error.code !== "peer_unreachable") throw error;
      const what = `the volume ${key} cannot be fetched from its node: ${error.message}`;
      throw new AppError("peer_unreachable", what, { meta: { node_id } });
    }
  }
}
