/** Starts copies of a running sandbox from a snapshot that exists only meanwhile. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import PQueue from "p-queue";
import type { DriverSandbox, DriverSnapshot, RuntimeDriver } from "../../../../domain/index.ts";
import { markOwnOrigin } from "../folders/earlier-releases.ts";
import { readVmRecord } from "../folders/vm-folder.ts";
import type { SandboxStarts } from "./sandbox-starts.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import { snapshotSandbox } from "./take-snapshot.ts";

type Fork = RuntimeDriver["fork"];

/** Copies that start at once: more of them would only wait for each other. */
const STARTS = 4;

/** The copies keep links to the snapshot's files, so that they do not need the snapshot. */
export async function forkGuest(
  vms: Supervisor,
  starts: SandboxStarts,
  { sandboxId, copies, guest }: Parameters<Fork>[0],
  options: { signal: AbortSignal },
): Promise<readonly (DriverSandbox | Error)[]> {
  const { sandboxesDir, random } = vms.deps;
  const dir = join(sandboxesDir, `.fork-${random.uuid()}`);
  const endUse = vms.work.use([dir]);
  try {
    const taken = await snapshotSandbox(vms, { sandboxId, snapshotId: "fork", dir }, options);
    const { snapshotId: _own, ...rest } = taken;
    // The forks name the snapshot that the original sandbox runs on.
    const origin = (await readVmRecord(vms.running.folder(sandboxId)))?.sandbox.snapshotId;
    const snapshot: DriverSnapshot = origin === undefined ? rest : { ...rest, snapshotId: origin };
    const queue = new PQueue({ concurrency: STARTS });
    const start = (copy: (typeof copies)[number]) =>
      queue.add(async () => {
        try {
          const started = await starts.restore({ ...copy, snapshot, guest }, options);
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
