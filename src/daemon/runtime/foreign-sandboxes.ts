/**
 * Handles sandboxes that were started by another driver than the current one. They are kept for
 * that driver, until a user removes them.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { AppError, type Clock, type RuntimeDriver, type Strangers } from "../../domain/index.ts";
import { endVm, isVmAlive } from "./qemu/vm-folder.ts";
import { starterOf } from "./vm/sandbox-folders.ts";

export function createStrangers(deps: {
  readonly own: RuntimeDriver["name"];
  readonly sandboxesDir: string;
  readonly clock: Clock;
}): Strangers {
  const { own, sandboxesDir, clock } = deps;
  return {
    async find(sandboxId) {
      const driver = await starterOf(sandboxesDir, sandboxId);
      if (driver === undefined || driver === own) return undefined;
      const isAlive = driver !== "qemu" || (await isVmAlive(sandboxesDir, sandboxId));
      return { driver, isAlive };
    },
    async stop(sandboxId) {
      const driver = await starterOf(sandboxesDir, sandboxId);
      if (driver === "exec") {
        const what = `sandbox ${sandboxId} can only be stopped by the exec driver that started it`;
        throw new AppError("driver_unavailable", `${what}: restart the daemon with that driver`);
      }
      const dir = join(sandboxesDir, sandboxId);
      if (driver === "qemu") await endVm(sandboxesDir, sandboxId, clock);
      await rm(dir, { recursive: true, force: true });
    },
  };
}
