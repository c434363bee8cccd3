/** Takes snapshots of a running sandbox, and rolls it back. The caller holds the sandbox's lock. */
import {
  assertCapability,
  originSnapshotId,
  timestampNow,
  toGuestSpec,
  type DriverSnapshot,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { assertNoVolumes } from "../volumes/volume-use.ts";
import type { SandboxContext } from "./context.ts";
import { installGuestTrust } from "./sandbox-network.ts";
import type { Sandbox } from "./sandbox.ts";

/** Binding that protects a rollback's snapshot until the sandbox runs on it. */
const ROLLBACK_TARGET = "rollback_target";

interface SnapshotOrder {
  readonly snapshotId: string;
  readonly dir: string;
  /** See `RuntimeDriver.snapshotSandbox`. */
  readonly sync?: boolean;
  readonly isNeverRestored?: boolean;
  readonly isDiskOnly?: boolean;
  readonly signal: AbortSignal;
  readonly onStep?: (step: string) => void;
}

interface RollbackOrder {
  readonly snapshotId: string;
  readonly snapshot: DriverSnapshot;
  readonly generation: number;
  readonly signal: AbortSignal;
  readonly onRestored: () => Promise<void>;
}

/** The sandbox continues to run in any case. @throws AppError snapshot_failed */
export function snapshotSandbox(
  { driver, isolateGuests }: SandboxContext,
  sandbox: Sandbox,
  { isDiskOnly = false, signal, onStep, ...input }: SnapshotOrder,
): Promise<DriverSnapshot> {
  const { info, spec } = sandbox.requireRunning();
  if (input.isNeverRestored !== true) assertNoVolumes(info, "snapshots and commits");
  if (isDiskOnly) assertCapability(driver, "restart");
  const boot = isDiskOnly ? toGuestSpec(spec, isolateGuests) : undefined;
  return driver.snapshotSandbox({ ...input, sandboxId: sandbox.id, boot }, { signal, onStep });
}

/**
 * Until the rollback has succeeded the sandbox runs as before, and both snapshots have a ref.
 * @throws AppError snapshot_not_found, snapshot_deleting, restore_failed
 */
export async function rollBackSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  { snapshotId, snapshot, generation, signal, onRestored }: RollbackOrder,
): Promise<SandboxInfo> {
  const { refs, driver, clock, registry } = context;
  const { info, spec } = sandbox.requireRunning();
  const { sandbox_id } = info;
  assertNoVolumes(info, "rollbacks");
  sandbox.targetRef = { snapshot_id: snapshotId, sandbox_id, binding_type: ROLLBACK_TARGET };
  try {
    await refs.acquire(sandbox.targetRef, "driver");
    const guest = toGuestSpec(spec, context.isolateGuests);
    await context.beforeProcessEnds(sandbox_id);
    const found = await driver.rollback({ sandboxId: sandbox_id, snapshot, guest }, { signal });
    const fields = { rolled_back_at: timestampNow(clock) };
    const recorded = sandbox.record({ type: "run", found }, { type: "update", fields });
    // The ref is taken in the same turn, so that no refresh gives it another generation.
    const ref = {
      snapshot_id: originSnapshotId(sandbox.info),
      sandbox_id,
      sandbox_gen: generation,
    };
    await Promise.all([recorded, refs.acquire(ref, "driver")]);
    // The snapshot may be older than the HTTP rules.
    await installGuestTrust(context, sandbox_id, guest);
    await onRestored();
    return sandbox.info;
  } finally {
    sandbox.targetRef = undefined;
    await registry.tryCompareRefs();
  }
}
