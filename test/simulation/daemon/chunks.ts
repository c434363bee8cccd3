/** The chunk store over a simulated host. It keeps manifests; no simulated guest reads a chunk. */
import { AppError, noChunkStore, type ChunkStore } from "../../../src/domain/index.ts";
import type { Machine } from "./machine.ts";

/** @param peers the machines of all members */
export const simChunks = (machine: Machine, peers: () => readonly Machine[]): ChunkStore => ({
  ...noChunkStore,
  async prepare({ artifact_id: artifactId, digest, ext4_size_bytes: sizeBytes }, { signal }) {
    if (!machine.prepared.has(digest)) {
      await machine.takes(5, 100, { signal });
      if (!peers().some(({ host, files }) => host.up && files.has(digest))) {
        throw new AppError("fetch_failed", `no holder of ${artifactId} responds`);
      }
      machine.prepared.add(digest);
    }
    return { artifactId, digest, path: `/artifacts/${digest}`, sizeBytes };
  },
  isPrepared: (digest) => machine.prepared.has(digest),
});
