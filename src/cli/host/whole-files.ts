/** `templatecenter guest expand-memory`, `flatten-disks` and `unpack-images`: make whole files. */
import { access, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { AppError, digestToHex, errorText } from "../../domain/index.ts";
import {
  FileContentStore,
  openArtifactStore,
  withLockedCatalog,
  findLockingProcess,
  listContentFolders,
} from "../../storage/index.ts";
import { hashChunks, readManifest } from "../../system/bulk/file-manifest.ts";
import { keepOwner } from "../../system/files/file-copy.ts";
import { realRandom } from "../../system/random.ts";
import { LayeredDisks } from "../../runtime/disk/layered-disks.ts";
import { NodeLocks } from "../../runtime/disk/shared-locks.ts";
import { DigestCache } from "../../runtime/memory/digest-cache.ts";
import { listExtents } from "../../system/files/file-extents.ts";
import { MemoryDigests } from "../../runtime/memory/memory-digests.ts";
import { expandDataFolder } from "../../runtime/vm/snapshots/expand-memory.ts";
import { flattenDataFolder, listLayeredVms } from "../../runtime/vm/snapshots/flatten-disks.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { SILENT_LOG } from "../kit/silent-log.ts";

/** @throws AppError invalid_request, catalog_locked */
async function findUnusedCatalog(dataDir: string): Promise<string> {
  const catalog = join(dataDir, "catalog");
  await access(catalog).catch((cause: unknown) => {
    const what = `${dataDir} is no data folder that this user can read; name it with --data-dir`;
    throw new AppError("invalid_request", what, { cause });
  });
  const locker = await findLockingProcess(catalog);
  if (locker !== undefined) {
    const what = `process ${locker.pid} uses ${dataDir}; stop the daemon first`;
    throw new AppError("catalog_locked", what);
  }
  return catalog;
}

/** @throws ExitCode when a folder is left as it was */
async function report(
  results: AsyncIterable<{ dir: string; error?: unknown }>,
  io: CliIo,
  left = "still has a layer",
): Promise<void> {
  let failures = 0;
  for await (const { dir, error } of results) {
    if (error === undefined) io.out(`${dir}\n`);
    else {
      failures++;
      io.err(`${dir} ${left}: ${errorText(error)}\n`);
    }
  }
  if (failures > 0) throw new ExitCode(1);
}

export async function expandAll(dataDir: string, io: CliIo): Promise<void> {
  await findUnusedCatalog(dataDir);
  await report(
    expandDataFolder(
      dataDir,
      new MemoryDigests(readManifest, new DigestCache(io.clock)),
      io.interrupted,
    ),
    io,
  );
}

export async function flattenAll(dataDir: string, io: CliIo): Promise<void> {
  const catalog = await findUnusedCatalog(dataDir);
  const running = await listLayeredVms(dataDir);
  if (running.length > 0) {
    const hint = "start the daemon, pause or stop these sandboxes, and stop the daemon again";
    throw new AppError("wrong_status", `sandboxes run on layered disks: ${running.join(", ")}`, {
      meta: { hint },
    });
  }
  try {
    await withLockedCatalog(catalog, async () => {
      // The store's links would keep the space of all layers. The owners have links of their own.
      for (const dir of listContentFolders(dataDir))
        await rm(dir, { recursive: true, force: true });
      const content = new FileContentStore(dataDir, SILENT_LOG);
      const disks = new LayeredDisks({
        locks: new NodeLocks(),
        readManifest,
        hashChunks,
        listExtents,
        content,
        random: realRandom,
      });
      await report(flattenDataFolder(disks, dataDir, io.interrupted), io);
    });
  } finally {
    for (const name of await readdir(catalog)) await keepOwner(catalog, join(catalog, name));
  }
}

async function* unpackImages(dataDir: string, signal: AbortSignal) {
  const dir = join(dataDir, "artifacts");
  const workDir = join(dataDir, "work");
  const store = await openArtifactStore({ dir, workDir, readManifest, log: SILENT_LOG });
  try {
    for (const digest of store.packed.list()) {
      const folder = join(dir, "sha256", digestToHex(digest));
      try {
        await store.packed.unpack(digest, { signal });
        for (const name of await readdir(folder)) await keepOwner(folder, join(folder, name));
        yield { dir: folder };
      } catch (error) {
        signal.throwIfAborted();
        yield { dir: folder, error };
      }
    }
    // With images left, the collector would write packs that only this user owns.
    if (store.packed.list().length === 0) await store.packed.collect({ signal });
  } finally {
    // Opening the store creates these folders anew.
    for (const folder of [join(dir, "staging"), join(workDir, "artifacts")]) {
      await keepOwner(dirname(folder), folder);
    }
  }
}

export async function unpackAll(dataDir: string, io: CliIo): Promise<void> {
  const catalog = await findUnusedCatalog(dataDir);
  try {
    await withLockedCatalog(catalog, () =>
      report(unpackImages(dataDir, io.interrupted), io, "is still packed"),
    );
  } finally {
    for (const name of await readdir(catalog)) await keepOwner(catalog, join(catalog, name));
  }
}
