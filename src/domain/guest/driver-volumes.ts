/** The part of a runtime driver that works on the volumes of running sandboxes and of snapshots. */
export interface DriverVolumes {
  /** Reports whether a start from the snapshot needs volumes. False if its record cannot be read. */
  areSavedIn(snapshot: { readonly dir: string }): Promise<boolean>;
  /**
   * Lets the guest flush, and creates the image `to` with the volume as of that moment.
   * @throws AppError snapshot_failed, sandbox_not_found, sandbox_unavailable
   */
  capture(sandboxId: string, input: { readonly name: string; readonly to: string }): Promise<void>;
  /**
   * Gives the guest the space by which the images of its volumes have grown. The driver also does
   * this when it starts or resumes a sandbox.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  grow(sandboxId: string): Promise<void>;
}
