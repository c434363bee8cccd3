/** Starts copies of a running sandbox from a snapshot that exists only meanwhile. */
import { join } from "node:path";
import PQueue from "p-queue";
import type {
  DriverSandbox,
  DriverSnapshot,
  Random,
  RuntimeDriver,
} from "../../../../domain/index.ts";
import { markOwnOrigin, readVmRecord } from "../folders/vm-folder.ts";
import type { WorkFolders } from "../folders/work-folders.ts";

type Fork = RuntimeDriver["fork"];

/** Copies that start at once: more of them would only wait for each other. */
const STARTS = 4;

export interface ForkDeps {
  readonly sandboxesDir: string;
  readonly random: Random;
  readonly folders: WorkFolders;
}

/** The copies keep links to the snapshot's files, so that they do not need the snapshot. */
export async function forkGuest(
  driver: Pick<RuntimeDriver, "snapshotSandbox" | "removeSnapshot" | "restore">,
  { sandboxesDir, random, folders }: ForkDeps,
  { sandboxId, copies, guest }: Parameters<Fork>[0],
  options: { signal: AbortSignal },
): Promise<readonly (DriverSandbox | Error)[]> {
  const dir = join(sandboxesDir, `.fork-${random.uuid()}`);
  const endUse = folders.use([dir]);
  let taken: DriverSnapshot | undefined;
  try {
    taken = await driver.snapshotSandbox({ sandboxId, snapshotId: "fork", dir }, options);
    const { snapshotId: _own, ...rest } = taken;
    // The copies run on what the sandbox itself runs on.
    const base = (await readVmRecord(join(sandboxesDir, sandboxId)))?.sandbox.snapshotId;
    const snapshot: DriverSnapshot = base === undefined ? rest : { ...rest, snapshotId: base };
    const queue = new PQueue({ concurrency: STARTS });
    const start = (copy: (typeof copies)[number]) =>
      queue.add(async () => {
        try {
          const started = await driver.restore({ ...copy, snapshot, guest }, options);
          await markOwnOrigin(copy.dir);
          return started;
        } catch (error) {
          options.signal.throwIfAborted();
          return error instanceof Error ? error : new Error(String(error));
        }
      });
    return await Promise.all(copies.map(start));
  } finally {
    await Promise.resolve(taken && driver.removeSnapshot(taken)).finally(endUse);
  }
}
