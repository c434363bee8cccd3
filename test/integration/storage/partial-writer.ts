/** Writes chunks of a partial artifact in order, and prints which ones a checkpoint has saved. */
import { join } from "node:path";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { CHUNK_SIZE_BYTES } from "../../../src/domain/index.ts";
import { openArtifactStore } from "../../../src/storage/index.ts";
import { imageBytes, createManifest, recordedLog, createSidecar } from "../../support/storage.ts";

const root = process.argv[2] ?? "";
const bytes = imageBytes(7, 40);
const manifest = createManifest(bytes);
const { artifact } = createSidecar("rfs-1", manifest);
const store = await openArtifactStore({
  dir: join(root, "artifacts"),
  workDir: join(root, "work"),
  log: recordedLog(),
  readManifest,
});
const partial = await store.openPartial(artifact, manifest);
for (let i = 0; i < 41; i++) {
  if (partial.have.has(i)) continue;
  await partial.writeChunk(i, bytes.subarray(i * CHUNK_SIZE_BYTES, (i + 1) * CHUNK_SIZE_BYTES));
  await partial.checkpoint();
  process.stdout.write(`saved ${i}\n`);
  // Each line is sent before the next chunk, because the reader kills this process at a line.
  await new Promise((resolve) => setTimeout(resolve, 2));
}
setInterval(() => undefined, 1_000);
