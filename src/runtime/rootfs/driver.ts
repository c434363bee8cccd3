/**
 * The driver without VMs: a replica is ready as soon as the verified root filesystem is in place.
 * For hosts without a hypervisor, and for large simulated clusters.
 */
import { copyFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  explainFailure,
  KeyedLock,
  readingFile,
  toCapabilities,
  unsupportedError,
  type Clock,
  type DriverSandbox,
  type DriverSnapshot,
  type ReadManifest,
  type RuntimeDriver,
} from "../../domain/index.ts";
import { makeFolders, removeDurably, syncFile } from "../../system/durable.ts";
import { copySparse } from "../../system/files/file-copy.ts";
import { assertSizes, findProblem, readRecord, rootfsFrom } from "../vm/folders/data-paths.ts";
import {
  createSandboxFolder,
  findSandboxFolder,
  foldersIn,
  isLeftover,
  markSandboxFolder,
  withoutRecord,
} from "../vm/folders/sandbox-folders.ts";
import {
  importError,
  incompleteSnapshot,
  resetFolder,
  roundTiming,
  snapshotIds,
} from "../vm/folders/snapshot-folders.ts";
import { createRootfsMoves } from "./moves.ts";
import {
  isDamagedSandbox,
  readSandboxRecord,
  SANDBOX_FILE,
  toListed,
  writeRecord,
  writeSandboxRecord,
  type SandboxRecord,
} from "./sandbox-record.ts";

/** Constant, so that replicas of this driver are compatible on every host. */
const VERSIONS = {
  guest_image_version: "rootfs",
  agent_version: "none",
  kernel_version: "",
  extra: {},
} as const;

const SNAPSHOT = "snapshot.json";
/** Takes the place of a VM's memory. Contains the ids of the sandbox and the snapshot. */
const STATE = "state";

const snapshotSchema = z.object({ rootfs_path: z.string(), rootfs_bytes: z.number() });
const descriptionSchema = z.strictObject({ format: z.literal(1), rootfs_bytes: z.number() });

/**
 * Returns the snapshot's record, with the root filesystem's current path in case the data folder
 * has moved.
 */
async function readSnapshot(
  dir: string,
  mayBlock = false,
): Promise<z.output<typeof snapshotSchema>> {
  const record = await readRecord(join(dir, SNAPSHOT), snapshotSchema, mayBlock);
  return { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
}

/** Returns -1 when the file does not exist. */
const fileSize = (path: string): Promise<number> =>
  stat(path).then(
    ({ size }) => size,
    () => -1,
  );

export function createRootfsDriver(options: {
  sandboxesDir: string;
  clock: Clock;
  readManifest: ReadManifest;
}): RuntimeDriver {
  const { sandboxesDir, clock, readManifest } = options;
  const find = async (isWanted: boolean): Promise<DriverSandbox[]> => {
    const found: DriverSandbox[] = [];
    for (const name of await foldersIn(sandboxesDir)) {
      const dir = join(sandboxesDir, name);
      const record = await readSandboxRecord(name, dir).catch(() => undefined);
      if (record !== undefined) {
        if ((record.isPaused ?? false) === isWanted) found.push(toListed(record));
      } else if (await isDamagedSandbox(dir, isWanted))
        found.push(withoutRecord(name, SANDBOX_FILE));
    }
    return found;
  };
  const list = () => find(false);
  const lock = new KeyedLock();
  /** @throws AppError sandbox_not_found */
  const withRunning = <T>(
    sandboxId: string,
    options: { signal?: AbortSignal },
    work: (record: SandboxRecord) => Promise<T>,
  ): Promise<T> => {
    const locked = async () => {
      const record = await readSandboxRecord(sandboxId, join(sandboxesDir, sandboxId));
      if (record.isPaused === true) throw notRunning(sandboxId);
      return work(record);
    };
    return lock.run(sandboxId, locked, options);
  };
  /** @throws AppError sandbox_not_found */
  const setPaused = async (sandboxId: string, isPaused: boolean): Promise<DriverSandbox> => {
    const dir = join(sandboxesDir, sandboxId);
    const record = await readSandboxRecord(sandboxId, dir);
    if ((record.isPaused ?? false) === isPaused) throw notRunning(sandboxId);
    await writeSandboxRecord(dir, { ...record, isPaused });
    return toListed(record);
  };
  const write = async (sandboxId: string, snapshot: DriverSnapshot, began: number) => {
    const record = await readSnapshot(snapshot.dir).catch((cause: unknown) => {
      throw explainFailure(
        "restore_failed",
        `sandbox ${sandboxId} has no complete snapshot`,
        cause,
      );
    });
    const sandbox = {
      sandboxId,
      ...snapshotIds(snapshot),
      ports: {},
      timings: { running_ms: roundTiming(clock.monotonic() - began) },
    };
    const rootfsPath = record.rootfs_path;
    await writeSandboxRecord(join(sandboxesDir, sandboxId), { ...sandbox, rootfsPath });
    return sandbox;
  };
  return {
    name: "rootfs",
    capabilities: toCapabilities([
      "snapshot",
      "rollback",
      "pause",
      "fork",
      "commit",
      "transfer",
      "move",
    ]),
    moves: createRootfsMoves(sandboxesDir),
    copySnapshot: () => Promise.reject(unsupportedError("rootfs", "copySnapshot")),
    setNetwork: () => Promise.reject(unsupportedError("rootfs", "networkRules")),
    guest: () => Promise.reject(unsupportedError("rootfs", "guestAccess")),
    commandLog: () => Promise.reject(unsupportedError("rootfs", "commandLog")),
    probe: () => Promise.resolve({ available: true, detail: "no VM: root filesystems only" }),
    versions: () => Promise.resolve(VERSIONS),
    makeSnapshot,
    removeSnapshot: ({ dir }) => removeDurably(dir),
    verifySnapshot: ({ dir }, mayBlock) =>
      findProblem(
        readSnapshot(dir, mayBlock).then(({ rootfs_path: path, rootfs_bytes: bytes }) =>
          assertSizes([{ path, bytes }], mayBlock),
        ),
      ),
    async restore({ sandboxId, snapshot, dir, volumes = [] }) {
      if (volumes.length > 0) throw unsupportedError("rootfs", "volumes");
      const began = clock.monotonic();
      await createSandboxFolder(sandboxId, dir);
      try {
        await markSandboxFolder(dir, "rootfs");
        return await write(sandboxId, snapshot, began);
      } catch (error) {
        await rm(dir, { recursive: true, force: true });
        throw error;
      }
    },
    snapshotSandbox: ({ sandboxId, snapshotId, dir }, options = {}) =>
      withRunning(sandboxId, options, (record) => {
        options.onStep?.("this driver runs no VMs, so there is no memory to save");
        const { templateId } = record;
        const rootfsPath = rootfsFrom(join(sandboxesDir, sandboxId), record.rootfsPath ?? "");
        const state = `${JSON.stringify({ sandbox_id: sandboxId, snapshot_id: snapshotId })}\n`;
        const write = (to: string) => writeFile(to, state, { mode: 0o600 });
        return publish({ templateId, snapshotId, rootfsPath, dir }, VERSIONS, write);
      }),
    rollback: ({ sandboxId, snapshot }, options = {}) =>
      withRunning(sandboxId, options, () => write(sandboxId, snapshot, clock.monotonic())),
    pause: ({ sandboxId }) => lock.run(sandboxId, () => setPaused(sandboxId, true)),
    resume: ({ sandboxId }, { beforeRun } = {}) =>
      lock.run(sandboxId, async () => {
        await beforeRun?.();
        return setPaused(sandboxId, false);
      }),
    paused: () => find(true),
    fork: ({ sandboxId, copies }, options = {}) =>
      withRunning(sandboxId, options, (record) =>
        Promise.all(copies.map((copy) => writeCopy(record, copy))),
      ),
    flattenSnapshot: flattenWith(readManifest),
    exportSnapshot: exportWith(readManifest),
    async importSnapshot({ description, files, rootfsPath, versions, ...input }) {
      const rootfs_bytes = descriptionSchema.safeParse(description).data?.rootfs_bytes;
      const state = files.find(({ name }) => name === STATE);
      if (state === undefined || (await fileSize(rootfsPath)) !== rootfs_bytes) {
        const id = input.snapshotId ?? input.templateId;
        throw new AppError("snapshot_failed", `${id} lacks its state or its root filesystem`);
      }
      const copyState = (to: string) =>
        copyFile(state.path, to).catch((cause: unknown) => {
          throw importError(input, cause);
        });
      return publish({ ...input, rootfsPath }, versions, copyState);
    },
    async remove(sandboxId) {
      const dir = findSandboxFolder(sandboxesDir, sandboxId);
      if (dir === undefined) return;
      await lock.run(sandboxId, () => removeDurably(dir));
    },
    list,
    // Without processes, no sandbox can end by itself.
    ended: () => Promise.resolve([]),
    async reap(known = new Set()) {
      for (const name of await foldersIn(sandboxesDir)) {
        if (known.has(name)) continue;
        if (!(await isLeftover(join(sandboxesDir, name), "rootfs"))) continue;
        await rm(join(sandboxesDir, name), { recursive: true, force: true });
      }
      return [];
    },
    usage: async () => ({ sandboxes: (await list()).length, processes: 0, memoryBytes: 0 }),
    warm: () => Promise.resolve(),
    async close({ keepSandboxes }) {
      if (keepSandboxes) return;
      for (const { sandboxId } of await list()) {
        await rm(join(sandboxesDir, sandboxId), { recursive: true, force: true });
      }
    },
  };
}

const notRunning = (sandboxId: string): AppError =>
  new AppError("sandbox_not_found", `sandbox ${sandboxId} does not exist`);

/** @returns the copy of a sandbox, or why it could not be made */
async function writeCopy(
  record: SandboxRecord,
  { sandboxId, dir }: { readonly sandboxId: string; readonly dir: string },
): Promise<DriverSandbox | Error> {
  try {
    await createSandboxFolder(sandboxId, dir);
    await markSandboxFolder(dir, "rootfs");
    await writeSandboxRecord(dir, { ...record, sandboxId });
  } catch (error) {
    return error as Error;
  }
  return toListed({ ...record, sandboxId });
}

/** Publishes a sandbox's snapshot: writes its state, then the record that completes it. */
async function publish(
  input: { templateId: string; snapshotId?: string; rootfsPath: string; dir: string },
  versions: DriverSnapshot["versions"],
  writeState: (path: string) => Promise<void>,
): Promise<DriverSnapshot> {
  const { rootfsPath, dir } = input;
  const bytes = await fileSize(rootfsPath);
  if (bytes <= 0) throw new AppError("snapshot_failed", "the root filesystem is missing");
  await makeFolders(dir, 0o700);
  try {
    await writeState(join(dir, STATE));
    await syncFile(join(dir, STATE), 0o600);
    await writeRecord(join(dir, SNAPSHOT), { rootfs_path: rootfsPath, rootfs_bytes: bytes });
  } catch (error) {
    await rm(dir, { recursive: true, force: true });
    throw error;
  }
  const timings = { pause_ms: 0, live_ms: 0, total_ms: 0 };
  const size = await fileSize(join(dir, STATE));
  return { ...snapshotIds(input), driver: "rootfs", dir, versions, bytes: size, timings };
}

const flattenWith =
  (readManifest: ReadManifest): RuntimeDriver["flattenSnapshot"] =>
  async ({ snapshot, to }, { signal } = {}) => {
    const record = await readSnapshot(snapshot.dir).catch((cause: unknown) => {
      throw incompleteSnapshot(snapshot, cause);
    });
    try {
      await copySparse(record.rootfs_path, to, signal);
      await writeRecord(join(snapshot.dir, SNAPSHOT), { ...record, rootfs_path: to });
      return { snapshot, rootfs: await readManifest(to, { signal }) };
    } catch (cause) {
      await rm(to, { force: true });
      if (signal?.aborted === true) throw signal.reason;
      const what = `the root filesystem of ${snapshot.dir} could not be written out`;
      throw explainFailure("snapshot_failed", what, cause);
    }
  };

const exportWith =
  (readManifest: ReadManifest): RuntimeDriver["exportSnapshot"] =>
  async ({ dir, ...ids }, { signal } = {}) => {
    try {
      const { rootfs_bytes } = await readSnapshot(dir);
      const path = join(dir, STATE);
      const content = await readingFile(path, () => readManifest(path, { signal }));
      return {
        description: { format: 1, rootfs_bytes },
        files: [{ name: STATE, path, ...content }],
      };
    } catch (cause) {
      signal?.throwIfAborted();
      throw incompleteSnapshot(ids, cause);
    }
  };

const makeSnapshot: RuntimeDriver["makeSnapshot"] = async (
  { templateId, rootfsPath, dir },
  { signal, onStep } = {},
) => {
  signal?.throwIfAborted();
  const bytes = await fileSize(rootfsPath);
  if (bytes <= 0) throw new AppError("snapshot_failed", "the root filesystem is missing");
  onStep?.("the root filesystem is in place; this driver boots nothing");
  // The folder may hold another driver's replica, which this driver cannot use.
  await resetFolder(dir);
  const record = { rootfs_path: rootfsPath, rootfs_bytes: bytes };
  await writeRecord(join(dir, SNAPSHOT), record);
  const snapshot: DriverSnapshot = {
    templateId,
    driver: "rootfs",
    dir,
    versions: VERSIONS,
    bytes: 0,
    timings: {},
  };
  return snapshot;
};
