/** Boots a kernel for a snapshot: for a base, and for a guest that can start on no base. */
import { rename } from "node:fs/promises";
import { join } from "node:path";
import { errorText, type DriverSnapshot } from "../../../domain/index.ts";
import { freeZeros } from "../../../system/files/file-holes.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { assertOfflineMemory } from "../../agent/guest-machine.ts";
import { parkDrives } from "../../agent/guest-volumes.ts";
import { MEMORY_FILES, readSavedMemory, writeIndex } from "../../memory/saved-memory.ts";
import { assertBootable } from "../../old-guests/index.ts";
import { retryBoot, type BootAttempt } from "../guests/boot-retry.ts";
import type { BootedVm } from "../hypervisor.ts";
import type { LaunchedGuest, TemplateStart } from "./ready-guest.ts";
import { saveReadyGuest, type Launch } from "./template-save.ts";

/**
 * KVM ignores a restored time stamp counter that is within a second of the new VM's own. The
 * timers of a younger guest would fire up to a second late in each sandbox.
 */
const MIN_KVM_AGE_MS = 1_500;

/** @throws AppError as `saveReadyGuest`, and guest_assets_missing */
export async function bootTemplate(start: TemplateStart): Promise<DriverSnapshot> {
  assertBootable(start.assets);
  const diskNote = (pid: number) => start.hypervisor.diskNote?.(pid);
  return retryBoot({ ...start, diskNote }, (attempt) =>
    saveReadyGuest(start, (...launch) => boot(attempt, ...launch)),
  );
}

async function boot(attempt: BootAttempt, ...[start, place]: Parameters<Launch>) {
  const { templateId, guest, assets, rootfsPath, disk, maxSize, volumeCount, isBase } = start;
  const { dir, ...drives } = place;
  const versions = start.launcher.bootVersions(assets);
  start.onStep(`booting with ${versions.extra["accelerator"] ?? start.hypervisor.label}`);
  const config = { templateId, guest, assets, rootfsPath, disk, maxSize, volumeCount, isBase };
  const { isVerbose } = attempt;
  const vm = await start.launcher.boot({ ...config, ...drives, isVerbose }, dir, start.signal);
  const mayBeSavedAt =
    start.clock.monotonic() + (versions.extra["accelerator"] === "kvm" ? MIN_KVM_AGE_MS : 0);
  return {
    vm,
    versions,
    machine: vm.machine,
    prepare(connection, awaitAgent) {
      const check = async () => {
        await awaitAgent();
        if (isBase === true) await assertOfflineMemory(connection);
      };
      return attempt.watch(vm.process, check());
    },
    parkDrives: (connection) => parkAll(start, vm, connection),
    async save(hold, _connection, signal) {
      const waitMs = mayBeSavedAt - start.clock.monotonic();
      if (waitMs > 0) await start.clock.sleep(waitMs, { signal });
      return vm.saveInPlace(hold, signal);
    },
    finish: () => finishMemory(start, dir),
  } satisfies LaunchedGuest;
}

/** If this fails, the snapshot is still usable, but its sandboxes cannot have volumes. */
async function parkAll(
  { onStep }: TemplateStart,
  vm: BootedVm,
  connection: AgentConnection,
): Promise<readonly string[]> {
  try {
    return await parkDrives(connection, vm.driveSerials);
  } catch (error) {
    onStep(`sandboxes of this template can have no volumes: ${errorText(error)}`);
    return vm.machine.volumeDrives;
  }
}

async function finishMemory(start: TemplateStart, dir: string): Promise<void> {
  const path = join(dir, MEMORY_FILES.full);
  // The snapshot is also whole with its zeros, and a sandbox's start should not wait for this.
  if (start.sandboxId === undefined)
    await freeZeros(path).catch((error: unknown) =>
      start.onStep(`the saved memory keeps its zeros: ${errorText(error)}`),
    );
  if (start.isBase !== true) return;
  // An empty layer records the digest, by which nodes compare their bases and find damage.
  const full = await start.hypervisor.memoryDigests.describeFullMemory(await readSavedMemory(dir));
  await rename(path, join(dir, MEMORY_FILES.linkedFull));
  await writeIndex(dir, { ...full, packs: [], runs: [] });
}
