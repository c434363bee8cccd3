/** Boots the base snapshot for images ahead of the first start, and keeps warm VMs of it. */
import { findWarmPoolLimits, isAppError, toGuestSpec } from "../../../../domain/index.ts";
import { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";

/** New guest files or a new QEMU need another base, and free memory changes. */
const CHECK_MS = 60_000;
/** Memory that the guest of a base may have written. */
const BASE_BYTES = 256 * 1_048_576;
/** `doctor` reports these causes by itself. */
export const KNOWN_CAUSES = [
  "size_unavailable",
  "guest_assets_missing",
  "driver_unavailable",
  "disk_space_low",
  "storage_not_writable",
] as const;

export function keepStandby({
  driver,
  demand,
  space,
  queues,
  poolSize,
  isolateGuests,
  cpuCount,
}: SandboxContext): WorkQueue | undefined {
  const prepareBase = driver.prepareBase?.bind(driver);
  if (poolSize === 0 || prepareBase === undefined || !driver.capabilities.baseSnapshot)
    return undefined;
  const guest = toGuestSpec({ containers: [] }, isolateGuests);
  const prepare = async (signal: AbortSignal) => {
    let reservation: { release(): void } | undefined;
    const beforeBoot = async () => (reservation = await space.reserve(BASE_BYTES, "snapshot"));
    const kind = await prepareBase(guest, { signal, beforeBoot }).finally(() =>
      reservation?.release(),
    );
    demand.keepStandby(kind, findWarmPoolLimits(cpuCount).standby);
  };
  return queues.start({
    name: "standby-guests",
    resyncMs: CHECK_MS,
    retry: { firstMs: CHECK_MS, maxMs: 60 * CHECK_MS },
    list: () => [""],
    run: (_key, signal) =>
      prepare(signal).catch((error: unknown) => {
        if (!KNOWN_CAUSES.some((code) => isAppError(error, code))) throw error;
      }),
  });
}
