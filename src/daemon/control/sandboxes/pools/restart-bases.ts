/**
 * Keeps the base snapshots on which this node's sandboxes would start after a stop, while its disk
 * fills. A full disk has no space for their boot, and only a running guest can delete its files.
 */
import {
  AppError,
  isAppError,
  originSnapshotId,
  toGuestSpec,
  type RuntimeDriver,
  type WithSpace,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { DiskMeter } from "../../disk/meter.ts";
import { guestReserveBytes, withSpace, type Space } from "../../disk/space.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { Sandboxes } from "../sandboxes.ts";
import { KNOWN_CAUSES } from "./standby.ts";

const CHECK_MS = 60_000;

interface RestartBaseDeps extends NodeDeps<"queues"> {
  readonly driver: Pick<RuntimeDriver, "keepRestartBase">;
  readonly sandboxes: Pick<Sandboxes, "list" | "findRow">;
  readonly meter: Pick<DiskMeter, "latest" | "measure">;
  readonly space: Pick<Space, "reserve">;
}

export function keepRestartBases(deps: RestartBaseDeps): WorkQueue {
  const { driver, sandboxes, meter, space, queues } = deps;
  const reserve: WithSpace = async (bytes, work) => {
    const { free_bytes, total_bytes } = await meter.measure();
    // A precaution must not be the reason for which guests are stopped.
    if (free_bytes - bytes < 2 * guestReserveBytes(total_bytes))
      throw new AppError("disk_space_low");
    return withSpace(space, bytes, work, "save");
  };
  async function keepAll(signal: AbortSignal): Promise<void> {
    const { mode } = meter.latest() ?? (await meter.measure());
    if (mode === "healthy" || mode === "unknown") return;
    const kinds = new Map(
      sandboxes.list().map((info) => {
        const kind = [
          originSnapshotId(info),
          info.cpu_count,
          info.memory_mib,
          info.volumes?.length,
        ];
        return [kind.join(), info] as const;
      }),
    );
    for (const { sandbox_id: sandboxId, volumes = [] } of kinds.values()) {
      const { spec } = sandboxes.findRow(sandboxId) ?? {};
      if (spec === undefined) continue;
      const input = { sandboxId, guest: toGuestSpec(spec), volumeCount: volumes.length };
      await driver
        .keepRestartBase?.(input, { signal, withSpace: reserve })
        .catch((error: unknown) => {
          if (!KNOWN_CAUSES.some((code) => isAppError(error, code))) throw error;
        });
    }
  }
  return queues.start({
    name: "restart-bases",
    resyncMs: CHECK_MS,
    retry: { firstMs: CHECK_MS, maxMs: 30 * CHECK_MS },
    list: () => [""],
    run: (_key, signal) => keepAll(signal),
  });
}
