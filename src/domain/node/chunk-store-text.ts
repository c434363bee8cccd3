/** Describes a node's chunk store, for the command line and doctor. */
import { formatBytes } from "../base/bytes.ts";
import type { ChunkStoreStatus } from "./storage-status.ts";

export function chunkStoreText(status: ChunkStoreStatus): string {
  const { bytes, limit_bytes, images, waiting_guests: waiting, problem } = status;
  const size = `${formatBytes(bytes)} of at most ${formatBytes(limit_bytes)}`;
  return [
    `${size} in chunks, for ${images} on-demand ${images === 1 ? "image" : "images"}`,
    ...(waiting === 0 ? [] : [`${waiting} ${waiting === 1 ? "guest waits" : "guests wait"}`]),
    ...(problem === undefined ? [] : [problem]),
  ].join("; ");
}
