/** Guests for files that the host never mounts. `control/lifecycle` starts them. */
import type { GuestAccess } from "../../../domain/index.ts";

/** Ends a lease, and resolves when an unused guest has ended. Later calls do nothing. */
export type Release = () => Promise<void>;

export interface OpenVolume {
  readonly guest: GuestAccess;
  /** The volume's folder in the guest. */
  readonly root: string;
  readonly isReadOnly: boolean;
  readonly release: Release;
}

export interface TemporaryGuests {
  /**
   * Keeps the guest of a sandbox that runs no command.
   * @param options.boots gives a stopped sandbox a guest
   * @throws AppError as `SandboxService.start`
   */
  readonly lease: (sandboxId: string, options: { readonly boots: boolean }) => Promise<Release>;
  /**
   * Finds or starts the guest that has a volume of this node.
   * @throws AppError volume_not_found, volume_in_use, and as `SandboxService.run`
   */
  readonly openVolume: (key: string) => Promise<OpenVolume>;
}
