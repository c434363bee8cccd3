/** The points at which control/ownership has a say about volumes that have copies. */
import { AppError, type VolumeInfo } from "../../../domain/index.ts";
import type { StoredVolume } from "./volume-record.ts";

export interface VolumeCopyHooks {
  /** @throws AppError driver_unsupported, not_clustered */
  assertPossible(): void;
  /** Afterwards no node takes the volume over by itself. @throws AppError fenced, no_quorum */
  beforeChange(volume: StoredVolume): Promise<void>;
  /** Like `beforeChange`, and also for the checkpoint of a durable sandbox that has the volume. */
  beforeEdit(volume: StoredVolume): Promise<void>;
  /** Removes the copies, by default for a deletion. @throws AppError fenced, no_quorum */
  drop(volume: StoredVolume, options?: { isDeletion?: boolean }): Promise<void>;
  /**
   * Resolves when another holder has the volume as it is now.
   * @param snapshot one that has just been taken, which saves copying a volume that is in use
   * @throws AppError not_durable, volume_busy, fenced, no_quorum
   */
  save(key: string, snapshot?: string): Promise<void>;
  /** Copies a volume that has changed, in the background. */
  saveSoon(volume: StoredVolume): void;
  /** Describes the latest copy of a volume of any node. */
  describe(volume: Pick<StoredVolume, "name" | "project" | "created_at">): VolumeInfo["checkpoint"];
  /** Lists the volumes whose owner is down or gone, and of which copies exist. */
  listLost(key?: string): VolumeInfo[];
}

export class VolumeCopies {
  readonly #getHooks: (() => VolumeCopyHooks) | undefined;

  constructor(getHooks?: () => VolumeCopyHooks) {
    this.#getHooks = getHooks;
  }

  /** Returns undefined for a volume without copies. @throws AppError driver_unsupported */
  of({ copies = 1 }: Pick<StoredVolume, "copies">): VolumeCopyHooks | undefined {
    if (copies === 1) return undefined;
    if (this.#getHooks !== undefined) return this.#getHooks();
    throw new AppError("driver_unsupported", "this node has no copies of volumes");
  }

  /** Call this for any volume whose record or images a request changes. */
  beforeEdit = async (volume: StoredVolume): Promise<void> => this.#getHooks?.().beforeEdit(volume);
  listLost = (key?: string): VolumeInfo[] => this.#getHooks?.().listLost(key) ?? [];

  withCheckpoint(volume: VolumeInfo): VolumeInfo {
    const checkpoint = this.#getHooks?.().describe(volume);
    if (checkpoint === undefined) return volume;
    // Right after a move, the new node may still be listed as a holder.
    const holders = checkpoint.holders.filter((holder) => holder !== volume.node_id);
    return { ...volume, checkpoint: { ...checkpoint, holders } };
  }
}
