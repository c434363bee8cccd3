/** Reads an image that other nodes hold through the chunk cache, so it needs no room as a whole. */
import { listChunks } from "../../../domain/index.ts";
import type { NodeChunkStore } from "../chunks/chunk-store.ts";
import type { BundleContent } from "./write.ts";

/**
 * The result reads only whole chunks that are no holes, as an export does.
 * @throws AppError fetch_failed
 */
export async function openCachedImage(
  chunks: Pick<NodeChunkStore, "readManifest" | "readChunks">,
  digest: string,
  signal = new AbortController().signal,
): Promise<BundleContent> {
  return {
    manifest: await chunks.readManifest(digest, signal),
    file: {
      async read(target, offset, length, position) {
        const found = await chunks.readChunks(digest, listChunks(position, length), signal);
        for (const { at, bytes } of found) target.set(bytes, offset + at - position);
        return { bytesRead: found.reduce((sum, { bytes }) => sum + bytes.length, 0) };
      },
      close: () => Promise.resolve(),
    },
  };
}
