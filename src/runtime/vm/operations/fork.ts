/** Starts copies of a running sandbox from a snapshot that exists only meanwhile. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import PQueue from "p-queue";
import {
  type DriverSandbox,
  type DriverSnapshot,
  type RuntimeDriver,
  withoutUndefined,
  findConcurrency,
} from "../../../domain/index.ts";
import { usableCores } from "../../../system/processes/own-limits.ts";
import type { SandboxStarts } from "./sandbox-starts.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";
import { workFolder } from "../folders/snapshot-folders.ts";
import { listWrittenVolumes, refuseVolumes } from "../guests/volumes.ts";
import { snapshotLive } from "../snapshots/live-snapshot.ts";
import { markOwnOrigin } from "../folders/vm-folder.ts";

type Fork = RuntimeDriver["fork"];
type Copy = Parameters<Fork>[0]["copies"][number];

/** A restored guest expects each volume behind the drive that the original has used. */
function withDriveOrder(original: DriverSandbox, copy: Copy): Copy {
  const { volumes: drives = [] } = original;
  const volumes = drives.flatMap(
    ({ mountPath, readOnly }) =>
      copy.volumes?.find((volume) => volume.mountPath === mountPath && !readOnly) ?? [],
  );
  if (volumes.length < drives.length) refuseVolumes(original);
  return { ...copy, volumes };
}

/** Saves the guest and its volumes as of the same moment. */
async function saveOriginal(live: LiveSandbox, dir: string, wanted: readonly Copy[]) {
  const { record, vm, hypervisor } = live;
  const copies = wanted.map((copy) => withDriveOrder(record.sandbox, copy));
  const volumes = listWrittenVolumes(vm.dir, record.sandbox);
  // Nothing is saved while no copy can be started.
  await hypervisor.launcher();
  const taken = await snapshotLive(live, {
    snapshotId: "fork",
    dir,
    sync: false,
    volumes,
    savesVolumes: true,
    holdPolicy: "required",
  });
  // The forks name the snapshot that the original sandbox runs on.
  const snapshot: DriverSnapshot = withoutUndefined({
    ...taken,
    snapshotId: record.sandbox.snapshotId,
  });
  return { snapshot, copies };
}

/** The copies keep links to the snapshot's files, so that they do not need the snapshot. */
export async function forkGuest(
  vms: Supervisor,
  starts: SandboxStarts,
  { sandboxId, copies: wanted, guest, keepsPeers }: Parameters<Fork>[0],
  options: { signal: AbortSignal },
): Promise<readonly (DriverSandbox | Error)[]> {
  const { sandboxesDir, random } = vms.deps;
  const dir = join(sandboxesDir, `.fork-${random.uuid()}`);
  const endUse = vms.work.use([dir, workFolder(dir)]);
  try {
    // The guest's clock stands still while the guest is suspended.
    const save = (live: LiveSandbox) =>
      saveOriginal(live, dir, wanted).finally(() => vms.clocks.soon(sandboxId));
    const { snapshot, copies } = await vms.withLive(sandboxId, save, options);
    const queue = new PQueue({ concurrency: findConcurrency(usableCores()).forks });
    const start = (copy: Copy) =>
      queue.add(async () => {
        try {
          const started = await starts.restore({ ...copy, snapshot, guest, keepsPeers }, options);
          await markOwnOrigin(copy.dir);
          return started;
        } catch (error) {
          options.signal.throwIfAborted();
          return error instanceof Error ? error : new Error(String(error));
        }
      });
    return await Promise.all(copies.map(start));
  } finally {
    await rm(dir, { recursive: true, force: true }).finally(endUse);
  }
}
