/** Converts images into a chunk store that lasts as long as the test file. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll } from "vitest";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import {
  chunkHash,
  listDataChunks,
  type ChunkManifest,
  type LayerState,
  type ResolvedImage,
  type RootfsBuildOptions,
  type RootfsBuildResult,
} from "../../src/domain/index.ts";
import { ChunkReader } from "../../src/formats/packs/chunk-reader.ts";
import { PackStore } from "../../src/storage/index.ts";
import { sha256 } from "./layers.ts";
import { CONTENT_MARK } from "./random-layers.ts";
import { realClock } from "./real-clock.ts";
import { recordedLog } from "./storage.ts";

export const toLayer = (tar: Buffer) => ({
  blob: gzipSync(tar, { level: 1 }),
  compression: "gzip" as const,
  diffId: sha256(tar),
});

export const describeResult = (result: RootfsBuildResult) => {
  const { digest, sizeBytes, dataBytes, entries, inject, notes, packages } = result;
  return { digest, sizeBytes, dataBytes, entries, inject, notes, packages };
};

export function setUpConversions() {
  const dir = mkdtempSync(join(tmpdir(), "tc-layer-states-"));
  const store = new PackStore({ dir: join(dir, "chunks"), log: recordedLog() });
  const reader = new ChunkReader(store.dir);
  const builder = createRootfsBuilder({ clock: realClock, threadEntry: null });

  afterAll(async () => {
    reader.close();
    await store.index.close();
    rmSync(dir, { recursive: true, force: true });
  });

  async function convert(
    image: ResolvedImage,
    known: readonly LayerState[],
    options: RootfsBuildOptions = {},
    { packed } = builder,
  ) {
    const session = store.begin({ reuses: true });
    const entries: Uint8Array[] = [];
    const states = [...known];
    try {
      const output = { ticket: session.ticket, keys: packed.listKeys(image, "a"), states: known };
      const result = await packed.build(image, output, {
        ...options,
        onEntries: (some) => entries.push(some),
        onState: (layer, state) => (states[layer] = state),
      });
      await session.add(Buffer.concat(entries));
      return { ...result, states };
    } finally {
      session.close();
    }
  }

  async function convertToFile(image: ResolvedImage, options: RootfsBuildOptions = {}) {
    const path = join(dir, "fresh.ext4");
    return builder.build(image, path, { ...options, sync: false }).finally(() => rmSync(path));
  }

  /** Reads every chunk that a guest can read. */
  function findMarks(manifest: ChunkManifest): Set<string> {
    const marks = new Set<string>();
    for (const index of listDataChunks(manifest)) {
      const chunk = reader.read(chunkHash(manifest, index));
      if (chunk === undefined) throw new Error(`chunk ${index} is missing`);
      for (const [mark] of chunk.toString("latin1").matchAll(CONTENT_MARK)) marks.add(mark);
    }
    return marks;
  }

  return { dir, store, builder, convert, convertToFile, findMarks };
}
