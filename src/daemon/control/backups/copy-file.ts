/** Passes the files of a volume or sandbox on to a backup, without inflating them. */
import { type BundleFile, encodeChunkManifest } from "../../../domain/index.ts";
import { chunksName, segmentName, splitSegments } from "../bundles/format.ts";
import { type Members, readChunks } from "../bundles/read.ts";
import { member } from "../bundles/write.ts";
import { ABANDONED } from "./format.ts";

async function* copyFile(
  members: Members,
  index: number,
  file: BundleFile,
): AsyncGenerator<Uint8Array> {
  const chunks = await readChunks(members, index, file);
  yield* member(chunksName(index), encodeChunkManifest(chunks));
  let at = 0;
  for (const { sizeBytes } of splitSegments(chunks)) {
    const names = [segmentName(index, at, "deflated"), segmentName(index, at++, "plain")];
    const { name, bytes } = await members.next(names, { min: 1, max: sizeBytes });
    yield* member(name, bytes);
  }
}

/** Yields only whole members, so that `ABANDONED` can follow at any point. */
export async function* copyFiles(
  members: Members,
  files: readonly BundleFile[],
): AsyncGenerator<Uint8Array> {
  try {
    for (const [index, file] of files.entries()) yield* copyFile(members, index, file);
  } catch (error) {
    yield* member(ABANDONED, Buffer.from("\n"));
    throw error;
  }
}
