/**
 * The driver without VMs: a replica is ready as soon as the verified root filesystem is in place.
 * For hosts without a hypervisor, and for large simulated clusters.
 */
import { copyFile, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  KeyedLock,
  toCapabilities,
  unsupportedError,
  type Clock,
  type DriverSandbox,
  type DriverSnapshot,
  type ReadManifest,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { makeFolders, replaceFile } from "../../../storage/durable.ts";
import { copySparse } from "../../host/effects/file-copy.ts";
import { verifyFiles, readJson, rootfsFrom } from "../vm/folders/data-paths.ts";
import {
  createSandboxFolder,
  findSandboxFolder,
  foldersIn,
  isForeignFolder,
  markSandboxFolder,
  withoutRecord,
} from "../vm/folders/sandbox-folders.ts";
import {
  importError,
  resetFolder,
  roundTiming,
  snapshotIds,
} from "../vm/folders/snapshot-folders.ts";
import { createRootfsMoves } from "./moves.ts";

/** Constant, so that replicas of this driver are compatible on every host. */
const VERSIONS = {
  guest_image_version: "rootfs",
  agent_version: "none",
  kernel_version: "",
  extra: {},
} as const;

const SNAPSHOT = "snapshot.json";
const SANDBOX = "sandbox.json";
/** Takes the place of a VM's memory. Contains the ids of the sandbox and the snapshot. */
const STATE = "state";

const snapshotSchema = z.object({ rootfs_path: z.string(), rootfs_bytes: z.number() });
const descriptionSchema = z.strictObject({ format: z.literal(1), rootfs_bytes: z.number() });
const sandboxSchema = z.object({
  sandboxId: z.string(),
  templateId: z.string(),
  snapshotId: z.string().exactOptional(),
  ports: z.object({}),
  timings: z.record(z.string(), z.number()),
  rootfsPath: z.string().exactOptional(),
  isPaused: z.boolean().exactOptional(),
});

type SandboxRecord = z.output<typeof sandboxSchema>;

/** Writes the record atomically, so that a crash never leaves half of it. */
const writeRecord = (path: string, record: unknown): Promise<void> =>
  replaceFile(path, `${JSON.stringify(record)}\n`, { mode: 0o640, flush: "file" });

/** Undefined when the record is missing or invalid. */
async function readRecord<T>(
  path: string,
  schema: z.ZodType<T>,
  mayBlock = false,
): Promise<T | undefined> {
  try {
    return schema.parse(await readJson(path, mayBlock));
  } catch {
    return undefined;
  }
}

/**
 * Returns the snapshot's record, with the root filesystem's current path in case the data folder
 * has moved.
 */
async function readSnapshot(
  dir: string,
  mayBlock = false,
): Promise<z.output<typeof snapshotSchema> | undefined> {
  const record = await readRecord(join(dir, SNAPSHOT), snapshotSchema, mayBlock);
  return record && { ...record, rootfs_path: rootfsFrom(dir, record.rootfs_path) };
}

/** True when the file may exist but cannot be read, for example because the disk fails. */
const isUnreadable = (path: string): Promise<boolean> =>
  readFile(path).then(
    () => false,
    (error: unknown) => (error as NodeJS.ErrnoException).code !== "ENOENT",
  );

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
      const path = join(sandboxesDir, name, SANDBOX);
      const record = await readRecord(path, sandboxSchema);
      const isUnread = record === undefined && (await isUnreadable(path));
      if (isUnread && !isWanted) found.push(withoutRecord(name, SANDBOX));
      if (record?.sandboxId !== name) continue;
      const { rootfsPath: _rootfsPath, isPaused = false, ...sandbox } = record;
      if (isPaused === isWanted) found.push(sandbox);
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
      const record = await readRecord(join(sandboxesDir, sandboxId, SANDBOX), sandboxSchema);
      if (record === undefined || record.isPaused === true) throw notRunning(sandboxId);
      return work(record);
    };
    return lock.run(sandboxId, locked, options);
  };
  /** @throws AppError sandbox_not_found */
  const setPaused = async (sandboxId: string, isPaused: boolean): Promise<DriverSandbox> => {
    const path = join(sandboxesDir, sandboxId, SANDBOX);
    const record = await readRecord(path, sandboxSchema);
    if (record === undefined || (record.isPaused ?? false) === isPaused)
      throw notRunning(sandboxId);
    await writeRecord(path, { ...record, isPaused });
    const { rootfsPath: _rootfsPath, isPaused: _before, ...sandbox } = record;
    return sandbox;
  };
  const write = async (sandboxId: string, snapshot: DriverSnapshot, began: number) => {
    const record = await readSnapshot(snapshot.dir);
    if (record === undefined) {
      throw new AppError("restore_failed", `sandbox ${sandboxId} has no complete snapshot`);
    }
    const sandbox: DriverSandbox = {
      sandboxId,
      ...snapshotIds(snapshot),
      ports: {},
      timings: { running_ms: roundTiming(clock.monotonic() - began) },
    };
    const rootfsPath = record.rootfs_path;
    await writeRecord(join(sandboxesDir, sandboxId, SANDBOX), { ...sandbox, rootfsPath });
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
    moves: createRootfsMoves(sandboxesDir, SANDBOX),
    copySnapshot: () => Promise.reject(unsupportedError("rootfs", "copySnapshot")),
    setNetwork: () => Promise.reject(unsupportedError("rootfs", "networkRules")),
    guest: () => Promise.reject(unsupportedError("rootfs", "guestAccess")),
    commandLog: () => Promise.reject(unsupportedError("rootfs", "commandLog")),
    probe: () => Promise.resolve({ available: true, detail: "no VM: root filesystems only" }),
    versions: () => Promise.resolve(VERSIONS),
    makeSnapshot,
    removeSnapshot: ({ dir }) => rm(dir, { recursive: true, force: true }),
    async verifySnapshot({ dir }, mayBlock) {
      const record = await readSnapshot(dir, mayBlock);
      if (record === undefined) return `its ${SNAPSHOT} cannot be read`;
      const { rootfs_path: path, rootfs_bytes: bytes } = record;
      return verifyFiles([{ name: "its root filesystem", path, bytes }], mayBlock);
    },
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
        const write = (to: string) => writeFile(to, state, { mode: 0o640, flush: true });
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
    async stop(sandboxId) {
      const dir = findSandboxFolder(sandboxesDir, sandboxId);
      if (dir === undefined) return;
      await lock.run(sandboxId, () => rm(dir, { recursive: true, force: true }));
    },
    list,
    // Without processes, no sandbox can end by itself.
    ended: () => Promise.resolve([]),
    async reap(known = new Set()) {
      const own = [...(await list()), ...(await find(true))];
      const kept = new Set([...known, ...own.map(({ sandboxId }) => sandboxId)]);
      for (const name of await foldersIn(sandboxesDir)) {
        if (kept.has(name)) continue;
        if (await isForeignFolder(join(sandboxesDir, name), "rootfs")) continue;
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
    await writeRecord(join(dir, SANDBOX), { ...record, sandboxId });
  } catch (error) {
    return error as Error;
  }
  const { rootfsPath: _rootfsPath, isPaused: _isPaused, ...sandbox } = record;
  return { ...sandbox, sandboxId };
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
  await makeFolders(dir, 0o750);
  try {
    await writeState(join(dir, STATE));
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
    const record = await readSnapshot(snapshot.dir);
    if (record === undefined) {
      throw new AppError("snapshot_not_found", `${snapshot.dir} holds no complete snapshot`);
    }
    try {
      await copySparse(record.rootfs_path, to, signal);
      await writeRecord(join(snapshot.dir, SNAPSHOT), { ...record, rootfs_path: to });
      return { snapshot, rootfs: await readManifest(to, { signal }) };
    } catch (cause) {
      await rm(to, { force: true });
      if (signal?.aborted === true) throw signal.reason;
      const what = `the root filesystem of ${snapshot.dir} could not be written out`;
      throw new AppError("snapshot_failed", what, { cause });
    }
  };

const exportWith =
  (readManifest: ReadManifest): RuntimeDriver["exportSnapshot"] =>
  async ({ dir }, { signal } = {}) => {
    const record = await readSnapshot(dir);
    if (record === undefined || (await fileSize(join(dir, STATE))) < 0) {
      throw new AppError("snapshot_not_found", `${dir} holds no complete snapshot of a sandbox`);
    }
    const path = join(dir, STATE);
    const file = { name: STATE, path, ...(await readManifest(path, { signal })) };
    return { description: { format: 1, rootfs_bytes: record.rootfs_bytes }, files: [file] };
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
