/** Finds out whether the hypervisor loads a saved guest. The guest does not run. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { ComponentVersions, DriverVolume } from "../../../domain/index.ts";
import { resetFolder } from "../folders/snapshot-folders.ts";
import { readIntactSnapshot } from "../folders/snapshot-record.ts";
import type { SnapshotRecord } from "../hypervisor.ts";
import type { Supervisor } from "../supervision/supervisor.ts";

interface SavedGuest {
  readonly dir: string;
  readonly versions: ComponentVersions;
  /** Default: the record in the folder. */
  readonly record?: SnapshotRecord;
  readonly volumes?: readonly DriverVolume[];
}

/**
 * Does nothing if the hypervisor knows the result for these versions.
 * @throws AppError driver_unavailable, restore_failed
 */
export async function tryLoad(vms: Supervisor, saved: SavedGuest): Promise<void> {
  const { hypervisor, sandboxesDir, random } = vms.deps;
  if (!(await hypervisor.needsTrialLoad(saved.versions))) return;
  const launcher = await hypervisor.launcher();
  const { format } = hypervisor;
  const dir = join(sandboxesDir, `.trial-${random.uuid()}`);
  await vms.work.during([dir], async () => {
    try {
      await resetFolder(dir);
      const config = {
        snapshot: { ...saved, templateId: "trial", driver: format.driver, bytes: 0, timings: {} },
        record: saved.record ?? (await readIntactSnapshot(format, saved.dir)),
        network: { isolated: true },
        resources: { cpuMillis: 1_000 },
        guestPorts: [],
        volumes: saved.volumes ?? [],
      };
      const vm = await launcher.prepare(config, dir);
      await vm.load().finally(() => vm.kill());
    } catch (cause) {
      throw await hypervisor.explain("restore_failed", dir, "a trial load has failed", cause);
    } finally {
      await rm(dir, { recursive: true, force: true });
    }
  });
}
