/** What the layers for leases and mounts add to the starts of this node's sandboxes. */
import type { SandboxInfo } from "../../../domain/index.ts";

/** A sandbox, or the request for a sandbox. */
export type VolumeNeeds = Partial<
  Pick<SandboxInfo, "sandbox_id" | "project" | "volumes" | "mounts">
>;

export interface StartHooks {
  /**
   * Runs the first boot of a sandbox once the disks that it can get are on this node, and free.
   * @param isPending the main command does not start yet, so no other guest gives up a disk
   */
  create<T>(needs: VolumeNeeds, isPending: boolean, boot: () => Promise<T>): Promise<T>;
  /**
   * Starts the command of an existing sandbox. A guest whose command is pending is stopped before
   * `boot` if it lacks a disk that is free by now. The guest keeps its disks until `launch` ends.
   */
  start<B, T>(id: string, boot: () => Promise<B>, launch: (booted: B) => Promise<T>): Promise<T>;
  /**
   * Resolves when the guest has the mounts that other guests serve.
   * @param options.isNew the guest has just booted, so its image may fill an empty volume
   */
  placeMounts(id: string, options?: { readonly isNew: boolean }): Promise<void>;
  /** Fills the empty volumes that a new container gets served, without mounting them. */
  fillVolumes(id: string): Promise<void>;
}
