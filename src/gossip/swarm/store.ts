/** The parts of the artifact store and the disk that the swarm needs. */
import type { ArtifactStore, PackedArtifacts } from "../../domain/index.ts";

/** Disk space reserved for a write. */
export interface SpaceReservation {
  /** Releases the space of bytes that are written, as it is no longer free. */
  wrote(bytes: number): void;
  /** May be called twice. */
  release(): void;
}

export type SwarmStore = Pick<
  ArtifactStore,
  | "findDigest"
  | "find"
  | "isSuspect"
  | "manifest"
  | "inventory"
  | "readChunks"
  | "addSidecar"
  | "openPartial"
  | "partialManifest"
> & {
  readonly packed?: Pick<PackedArtifacts, "dir" | "locate" | "readChunks" | "receive"> | undefined;
  /**
   * Reserves disk space until it is released. Absent: space is not checked.
   * @throws AppError disk_space_low, storage_not_writable
   */
  reserveSpace?(bytes: number): Promise<SpaceReservation>;
};
