/**
 * Names the calls from the state and the runtime to the core, which is constructed later and uses
 * both. Nothing makes these calls before the core's recovery.
 */
import type { OwnHoldings } from "../control/quotas/quotas.ts";
import type { DurabilityHooks } from "../control/sandboxes/durability-hooks.ts";
import type { VolumeCopyHooks } from "../control/volumes/copy-hooks.ts";

export interface UpperLayers {
  /** A pause or a volume's change waits for a copy, which in turn reads the sandbox or the volume. */
  readonly durability: {
    readonly sandboxHooks: DurabilityHooks;
    readonly volumeHooks: VolumeCopyHooks;
    readonly awaitChanges: () => Promise<void>;
  };
  /** Sandboxes, volumes and builds claim quota, and the quotas count all of them. */
  readonly findHoldings: () => OwnHoldings | undefined;
  /** A disk's layers are not merged while a move sends them. */
  readonly moves: { readonly isMoving: (disk: string) => boolean };
}
