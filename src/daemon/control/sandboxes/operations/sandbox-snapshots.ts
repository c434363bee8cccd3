/** Takes snapshots of a running sandbox, and rolls it back. The caller holds the sandbox's lock. */
import {
  AppError,
  assertCapability,
  qualifiedName,
  withoutFields,
  originSnapshotId,
  timestampNow,
  type DriverSnapshot,
  type SandboxInfo,
  type SandboxRequest,
  type SavedVolume,
} from "../../../../domain/index.ts";
import { toNodeGuest, toRestrictedGuest } from "../../deps/node-guest.ts";
import { repeatForNewPolicy } from "../../deps/project-starts.ts";
import { assertOnlyAnonymous, describeSavedVolumes } from "../../volumes/anonymous-disks.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";
import type { SandboxContext } from "../context.ts";
import { installGuestTrust } from "./sandbox-network.ts";
import { applyPolicy } from "./sandbox-policy.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** Binding that protects a rollback's snapshot until the sandbox runs on it. */
const ROLLBACK_TARGET = "rollback_target";

interface SnapshotOrder {
  readonly snapshotId: string;
  readonly dir: string;
  /** See `RuntimeDriver.snapshotSandbox`. */
  readonly sync?: boolean;
  readonly isNeverRestored?: boolean;
  readonly isDiskOnly?: boolean;
  /** As the snapshot's record has them from `planSnapshot`. */
  readonly described?: readonly SavedVolume[] | undefined;
  readonly signal: AbortSignal;
  readonly onStep?: (step: string) => void;
}

export interface RollbackOrder {
  readonly snapshotId: string;
  readonly snapshot: DriverSnapshot;
  readonly generation: number;
  readonly signal: AbortSignal;
  readonly onRestored: () => Promise<void>;
}

/**
 * @returns the request for a snapshot's record, and the space that the snapshot's volumes take
 * @throws AppError sandbox_has_volumes
 */
export async function planSnapshot(
  { volumes }: SandboxContext,
  { info, spec }: { readonly info: SandboxInfo; readonly spec: SandboxRequest },
): Promise<{ spec: SandboxRequest; volumeBytes: number }> {
  const saved_volumes = describeSavedVolumes(volumes, info);
  if (saved_volumes.length === 0)
    return { spec: withoutFields(spec, "saved_volumes"), volumeBytes: 0 };
  let volumeBytes = 0;
  for (const { name } of info.volumes ?? [])
    volumeBytes += await volumes.usedBytes(qualifiedName(info.project, name));
  return { spec: { ...spec, saved_volumes }, volumeBytes };
}

/** The sandbox continues to run in any case. @throws AppError snapshot_failed */
export function snapshotSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  { isDiskOnly = false, described = [], signal, onStep, ...input }: SnapshotOrder,
): Promise<DriverSnapshot> {
  const { driver, volumes } = context;
  const { info, spec } = sandbox.requireRunning();
  const saved = input.isNeverRestored === true ? [] : describeSavedVolumes(volumes, info);
  if (JSON.stringify(saved) !== JSON.stringify(described))
    throw new AppError(
      "volume_busy",
      `the volumes of sandbox ${sandbox.id} have just changed: try again`,
    );
  const savedVolumes = saved.length === 0 ? undefined : info.volumes?.map(({ name }) => name);
  const order = { ...input, sandboxId: sandbox.id, savedVolumes };
  if (!isDiskOnly) return driver.snapshotSandbox(order, { signal, onStep });
  assertCapability(driver, "restart");
  // The sandbox runs on, and stays locked, until the boot of its disk's copy is ready.
  const take = (until: AbortSignal) =>
    repeatForNewPolicy(
      context,
      { owner: info, signal: until },
      (signal) =>
        driver.snapshotSandbox(
          { ...order, boot: toRestrictedGuest(context, spec, info) },
          { signal, onStep },
        ),
      () => applyPolicy(context, sandbox),
    );
  return context.projectSuspensions?.whileActive(info, signal, take) ?? take(signal);
}

/**
 * Until the rollback has succeeded both snapshots have a ref, and the sandbox runs as before. A
 * sandbox with volumes may be left stopped, and is then neither deleted nor restarted by the node.
 * @throws AppError snapshot_not_found, snapshot_deleting, volume_in_use, restore_failed
 */
export async function rollBackSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  order: RollbackOrder & Pick<NodeVolumes, "whileSoleUser">,
): Promise<SandboxInfo> {
  const { volumes } = context;
  const { info } = sandbox.requireRunning();
  assertOnlyAnonymous(volumes, info, "rollbacks");
  return order.whileSoleUser(info, () => switchToSnapshot(context, sandbox, order));
}

async function switchToSnapshot(
  context: SandboxContext,
  sandbox: Sandbox,
  { snapshotId, snapshot, generation, signal, onRestored }: RollbackOrder,
): Promise<SandboxInfo> {
  const { refs, driver, clock, registry } = context;
  const { info, spec } = sandbox.requireRunning();
  const { sandbox_id } = info;
  sandbox.targetRef = { snapshot_id: snapshotId, sandbox_id, binding_type: ROLLBACK_TARGET };
  try {
    await refs.acquire(sandbox.targetRef, "driver");
    const guest = toNodeGuest(context, spec, info);
    await context.beforeProcessEnds(sandbox_id);
    const beforeGuestEnds = async () => {
      await sandbox.commit({ type: "update", fields: { stop_keeps: true, stop_requested: true } });
    };
    const found = await driver.rollback(
      { sandboxId: sandbox_id, snapshot, guest },
      { signal, beforeGuestEnds },
    );
    const { stop_keeps, stop_requested } = info;
    const fields = { rolled_back_at: timestampNow(clock), stop_keeps, stop_requested };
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
