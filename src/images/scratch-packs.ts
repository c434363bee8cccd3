/**
 * Makes a whole file of format 2, for a node without packs that converts an on-demand image again.
 * That format moves chunks after they were written, so they first go into packs beside the file.
 */
import { rm } from "node:fs/promises";
import {
  AppError,
  chunkHash,
  listDataChunks,
  type PackedBuildHooks,
  type PackedOutput,
  type RootfsBuildResult,
} from "../domain/index.ts";
import { decodeEntry, splitEntries, toKey, type ChunkLocation } from "../formats/packs/entries.ts";
import { checkRecord, readRecords } from "../formats/packs/pack-file.ts";
import { toWriteFailure } from "./ext4/chunk-output.ts";
import { FileOutput } from "./ext4/file-output.ts";

const PACK_BYTES = 1024 ** 3;

/** Removes the file after a failure. */
export async function buildThroughPacks(
  { path, sync }: { path: string; sync: boolean },
  signal: AbortSignal | undefined,
  build: (
    output: PackedOutput,
    onEntries: PackedBuildHooks["onEntries"],
  ) => Promise<RootfsBuildResult>,
): Promise<RootfsBuildResult> {
  const dir = `${path}.packs`;
  const ticket = { dir, writer: 1, maxPackBytes: PACK_BYTES, reuses: true };
  const locations = new Map<string, ChunkLocation>();
  const file = await FileOutput.create(path, sync);
  let isComplete = false;
  try {
    const result = await build({ ticket, keys: [], states: [] }, (entries) => {
      for (const entry of splitEntries(entries)) locations.set(toKey(entry), decodeEntry(entry));
    });
    for (const index of listDataChunks(result.manifest)) {
      signal?.throwIfAborted();
      const hash = chunkHash(result.manifest, index);
      const [record] = await readRecords(dir, [locations.get(toKey(hash))]);
      const chunk = record && checkRecord(record, hash);
      if (chunk === undefined)
        throw new AppError("artifact_corrupt", `a chunk in ${dir} is damaged`);
      await file.write(index, chunk).catch((error: unknown) => {
        throw toWriteFailure(error);
      });
    }
    await file.finish(result.sizeBytes);
    isComplete = true;
    return result;
  } finally {
    await file.close(isComplete);
    await rm(dir, { recursive: true, force: true });
  }
}
