/** The part of a runtime driver through which hosts of one kind share their base snapshots. */
import type { SandboxFile } from "./driver-moves.ts";

export interface DriverBase {
  /** Says which sizes and versions the base has. Hosts can exchange bases of the same name. */
  readonly name: string;
  /** That of its memory. */
  readonly digest: string;
  /** An image has started on the base, so replacing it leaves the host with two. */
  readonly isUsed: boolean;
  /** For `DriverLayers.exportSnapshot`. */
  readonly dir: string;
}

export interface DriverBases {
  /** Lists the bases on which images would start now. */
  list(): Promise<readonly DriverBase[]>;
  /**
   * Puts a base from `DriverLayers.exportSnapshot` into service, in place of the host's own. The
   * files are linked.
   * @returns false if this host boots no base of that name
   * @throws AppError snapshot_failed
   */
  adopt(
    base: Pick<DriverBase, "name" | "isUsed"> & {
      readonly description: Readonly<Record<string, number>>;
      readonly files: readonly Pick<SandboxFile, "name" | "path">[];
    },
  ): Promise<boolean>;
  /**
   * Removes the bases that nothing needs.
   * @param options.isUrgent also those that are only kept for later images
   */
  collect(options?: { readonly isUrgent?: boolean }): Promise<void>;
  /** Sets the listener for changes of the result of `list`. */
  onChange(listener: () => void): void;
  /** Sets the function that may `adopt` a base which the driver would otherwise boot. */
  onMissing(fetch: (name: string) => Promise<void>): void;
}
