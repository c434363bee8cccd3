/** Turns a root filesystem from a bundle into an artifact of this cluster, stored on this node. */
import {
  AppError,
  LIMITS,
  takeProvenance,
  timestampNow,
  type ArtifactRecord,
  type ArtifactSidecar,
  type KeyedLock,
  type PortableArtifact,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface AdoptDeps extends NodeDeps<"clock" | "random" | "records" | "facts"> {
  /** Serializes creating and removing an artifact's bytes, by artifact id. */
  readonly files: KeyedLock;
}

/** Puts verified bytes into the store, from a scratch file or from packs. */
export type PublishImage = (sidecar: ArtifactSidecar) => Promise<unknown>;

/** @throws AppError bundle_conflict, artifact_not_ready */
export function assertAdoptable(
  current: ArtifactRecord | undefined,
  wanted: PortableArtifact,
): void {
  if (current === undefined) return;
  const { artifact_id: id, status, digest } = current;
  const isOther = current.template_spec_fingerprint !== wanted.template_spec_fingerprint;
  const isHeld = status === "READY" || status === "CLEANUP_PENDING";
  if (isOther || (isHeld && digest !== wanted.digest)) {
    throw new AppError(
      "bundle_conflict",
      `artifact ${id} has different bytes in this cluster: ${digest}`,
      {
        meta: { artifact_id: id, here: digest, in_bundle: wanted.digest },
      },
    );
  }
  if (status === "BUILDING" || status === "PENDING") {
    throw new AppError("artifact_not_ready", `artifact ${id} is being built: try again later`);
  }
}

/**
 * Publishes the bytes under their digest, then writes the record and the holding fact. If that
 * fails or the process dies in between, garbage collection removes the rest like any unreferenced
 * artifact.
 * @param parts only from a backup: in a bundle they would let a project claim a discount
 * @returns the record, and whether it was not READY before
 * @throws AppError bundle_conflict, artifact_not_ready, artifact_corrupt, no_quorum
 */
export function adoptArtifact(
  { records, facts, files, clock, random }: AdoptDeps,
  wanted: PortableArtifact,
  publish: PublishImage,
  parts?: ArtifactRecord["parts"],
): Promise<{ artifact: ArtifactRecord; fresh: boolean }> {
  const { artifact_id: id, digest, ext4_size_bytes } = wanted;
  return files.run(id, async () => {
    // Reads the record from a quorum before anything is written to the disk.
    await records.update("artifact", id, (current) => {
      assertAdoptable(current, wanted);
      return undefined;
    });
    const at = timestampNow(clock);
    const gc_deadline = Math.floor((clock.now() + LIMITS.artifactTtlMs) / 1_000);
    const made: ArtifactRecord = {
      ...takeProvenance(wanted),
      ...(parts && { parts }),
      status: "READY",
      last_error: "",
      gc_deadline,
      download_token: random.uuid(),
      built_on: facts.nodeId,
      updated_at: at,
    };
    await publish({ artifact: made });
    let fresh = true;
    const artifact = await records.update("artifact", id, (current) => {
      assertAdoptable(current, wanted);
      fresh = current?.status !== "READY";
      if (current?.status !== "READY") return made;
      const { unreferenced_at: _since, ...used } = current;
      return { ...used, gc_deadline };
    });
    const size_bytes = ext4_size_bytes;
    const holding = { artifact_id: id, digest, size_bytes, complete: true, verified_at: at };
    await facts.put("holding", id, holding);
    return { artifact: artifact ?? made, fresh };
  });
}
