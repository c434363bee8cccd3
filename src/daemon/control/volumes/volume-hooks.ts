import type { ForkedSandbox, SandboxInfo, SandboxMount } from "../../../domain/index.ts";

/** Work on volumes that higher layers of `control` provide once they have started. */
export interface VolumeHooks {
  /**
   * Takes the disks of this node's volumes from guests that run no command: temporary guests, and
   * sandboxes whose main command is pending. Such guests get none of the disks until the work ends.
   * @param keys qualified names
   */
  withDisksFree<T>(keys: readonly string[], work: () => Promise<T>): Promise<T>;
  /**
   * Tells the nodes of a sandbox's volumes about the sandbox, which this node must list already.
   * @throws AppError volume_not_found, volume_busy, peer_unreachable
   */
  announceUse?(info: SandboxInfo): Promise<void>;
  /**
   * Moves a volume from another node to this node. A lost volume is taken over from its copies.
   * @throws AppError volume_in_use while a sandbox has its disk, volume_not_found, peer_unreachable
   */
  bringHere?(key: string, signal?: AbortSignal): Promise<void>;
  /**
   * Deletes a volume whose node is down. Returns false for any other volume.
   * @throws AppError volume_in_use, peer_unreachable
   */
  deleteIfAbsent?(reference: string): Promise<boolean>;
  /**
   * Runs a sandbox's rollback, during which its disks accept no new users.
   * @throws AppError volume_in_use if another sandbox needs one of the disks
   */
  whileSoleUser<T>(info: SandboxInfo, rollBack: () => Promise<T>): Promise<T>;
  /**
   * Runs a fork with the mounts of each copy, which name new volumes in place of anonymous volumes.
   * @throws AppError sandbox_has_volumes, quota_exceeded
   */
  withForkVolumes?(
    original: SandboxInfo,
    count: number,
    fork: (mounts: readonly SandboxMount[][]) => Promise<ForkedSandbox[]>,
  ): Promise<ForkedSandbox[]>;
}
