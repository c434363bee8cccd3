/**
 * Verifies the files of a catalog before LevelDB reads them. As the `level` package sets it up,
 * LevelDB skips damaged parts of its log silently and never checks a table's checksums. A node
 * would serve changed records, and vote without the promises that it has made. One flipped bit in a
 * block is corrected. A catalog with more damage is refused. The database may be open meanwhile:
 * its files only grow or go, and a correction writes what was there before.
 */
import { existsSync } from "node:fs";
import { open, readFile, readdir, rename, truncate, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { AppError, type Log } from "../../domain/index.ts";
import { syncFolder } from "../../system/durable.ts";
import { CheckedFile } from "./checksum.ts";
import { checkLog, listLogs, readSequences } from "./log-file.ts";
import { filesInUse } from "./manifest.ts";
import { checkTable } from "./table-file.ts";

function damaged(path: string, at: number, log: Log | undefined): AppError {
  log?.error("a file of the catalog is damaged beyond repair", { path, at });
  return new AppError(
    "catalog_corrupt",
    `${path} is damaged at byte ${at}, beyond repair: check the disk. Then restore a backup, or ` +
      "move the folder catalog and cluster.json out of the data folder and join the cluster again",
  );
}

/** Reads files into one buffer. A new buffer for each would add up to the catalog's size. */
function createReader(): (path: string) => Promise<Buffer> {
  let buffer = Buffer.alloc(0);
  return async (path) => {
    const handle = await open(path);
    try {
      const { size } = await handle.stat();
      if (size > buffer.length) buffer = Buffer.allocUnsafeSlow(2 * size);
      for (let at = 0; ;) {
        const { bytesRead } = await handle.read(buffer, at, size - at, at);
        at += bytesRead;
        if (bytesRead === 0 || at === size) return buffer.subarray(0, at);
      }
    } finally {
      await handle.close();
    }
  };
}

/** Runs a check and stores its corrections. LevelDB itself reports a file that is missing. */
async function checkAndRepair<T>(
  path: string,
  check: (file: CheckedFile) => T,
  log: Log | undefined,
  read = createReader(),
) {
  const bytes = await read(path).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  });
  if (bytes === undefined) return undefined;
  const file = new CheckedFile(bytes);
  const result = check(file);
  if (file.corrected.length === 0) return result;
  const handle = await open(path, "r+");
  try {
    for (const at of file.corrected) await handle.write(bytes, at, 1, at);
    await handle.sync();
  } finally {
    await handle.close();
  }
  const bits = file.corrected.length;
  log?.warn("flipped bits in the catalog were corrected: check the disk", { path, bits });
  return result;
}

/**
 * Ends the logs where the first write is missing: at a hole, or where a log does not continue the
 * log before it. Without the later writes the catalog is in an earlier state, which the other
 * voters can detect; with them it would only seem complete.
 * @param paths oldest first
 * @param lastSequence of the manifest
 */
async function repairLogs(paths: readonly string[], lastSequence: number, log: Log | undefined) {
  // Newest first, and before an older log is cut, so that a crash in between leaves a gap to find.
  const setAside = async (from: number) => {
    for (const path of paths.slice(from).reverse()) {
      const copy = `${path}.damaged`;
      await rename(path, copy);
      await syncFolder(dirname(path));
      log?.warn(
        "a log of the catalog follows lost writes, as after a power failure: it is set aside",
        { copy },
      );
    }
  };
  let next = lastSequence + 1;
  for (const [index, path] of paths.entries()) {
    const content = await checkAndRepair(path, checkLog, log);
    // Another daemon has the catalog open, and has replaced that log by a table.
    if (content === undefined) return;
    const { records, gap } = content;
    if (gap?.isHole === false) throw damaged(path, gap.at, log);
    const [first, last] = [records[0], records.at(-1)];
    if (index > 0 && first && readSequences(first).first > next) return setAside(index);
    if (last) next = readSequences(last).next;
    if (gap === undefined) continue;
    await setAside(index + 1);
    const copy = `${path}.damaged`;
    await writeFile(copy, await readFile(path), { mode: 0o600, flush: true });
    await truncate(path, gap.at);
    log?.warn("the catalog's log has a hole, as after a power failure: it ends there", { copy });
    return;
  }
}

/**
 * @param isOpen leaves out the logs, which LevelDB reads only when it opens
 * @throws AppError catalog_corrupt, and errors of the disk
 */
export async function repairFiles(dir: string, log?: Log, isOpen = false): Promise<void> {
  const names = await readdir(dir);
  const readCurrent = (file: CheckedFile) => {
    // Checks the folder again, because a second daemon may just have opened the catalog with a new
    // manifest.
    const named = () => {
      const name = /^(MANIFEST-\d+)\n$/.exec(file.bytes.toString())?.[1];
      return name !== undefined && existsSync(join(dir, name)) ? name : undefined;
    };
    file.tryBits(0, file.bytes.length, () => named() !== undefined);
    return named();
  };
  const current = await checkAndRepair(join(dir, "CURRENT"), readCurrent, log);
  if (current === undefined) return;
  const manifest = await checkAndRepair(join(dir, current), checkLog, log);
  if (manifest === undefined) return;
  if (manifest.gap !== undefined) throw damaged(join(dir, current), manifest.gap.at, log);
  const { tables, firstLog, lastSequence } = filesInUse(manifest.records);
  const read = createReader();
  for (const name of names) {
    const [path, number] = [join(dir, name), Number.parseInt(name, 10)];
    if (!name.endsWith(".ldb") || !tables.has(number)) continue;
    const at = await checkAndRepair(path, checkTable, log, read);
    if (at !== undefined) throw damaged(path, at, log);
  }
  if (isOpen) return;
  const logs = listLogs(names).filter((name) => Number.parseInt(name, 10) >= firstLog);
  await repairLogs(
    logs.map((name) => join(dir, name)),
    lastSequence,
    log,
  );
}
