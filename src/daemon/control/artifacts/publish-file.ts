/**
 * Publishes the files of a snapshot as artifacts. Other nodes can then fetch them, and records
 * decide how long they stay, as with root filesystems.
 */
import {
  LIMITS,
  chunkCount,
  listDataChunks,
  timestampNow,
  type ArtifactRecord,
  type ArtifactSidecar,
  type ArtifactStore,
  type ChunkManifest,
  type Folders,
  type KeyedLock,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { EncodedPackages } from "./package-lists.ts";
import type { Provenances } from "./provenance.ts";

export interface PublisherDeps extends NodeDeps<"clock" | "random" | "records" | "facts"> {
  readonly store: Pick<ArtifactStore, "scratchPath" | "publish" | "addSidecar" | "keepPackages">;
  readonly folders: Pick<Folders, "remove" | "link">;
  /** Serializes creating and removing an artifact's bytes, by artifact id. */
  readonly files: KeyedLock;
  readonly provenances: Pick<Provenances, "sign">;
}

export interface PublishedFile {
  /**
   * The file is hard-linked, so the original may be removed. A file in the store's scratch folder
   * is moved.
   */
  readonly path: string;
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly packages?: EncodedPackages | undefined;
}

/** Begins the build keys of root filesystems that a build's steps have made. */
export const FROM_STEPS = "steps:";

export type About = Pick<ArtifactRecord, "artifact_id" | "build_key"> & Partial<ArtifactRecord>;

/** Returns an unused path where a file for `publishFile` can be created. */
export async function scratchFor(
  { store, folders }: Pick<PublisherDeps, "store" | "folders">,
  artifactId: string,
): Promise<string> {
  const path = store.scratchPath(artifactId);
  await folders.remove(path);
  return path;
}

export function measureData(manifest: ChunkManifest): number {
  const holes = chunkCount(manifest) - listDataChunks(manifest).length;
  return Math.max(0, manifest.sizeBytes - holes * manifest.chunkSizeBytes);
}

/** Returns the record of a READY artifact with these bytes. */
export function describeFile(
  { clock, random }: Pick<PublisherDeps, "clock" | "random">,
  { digest, manifest }: Pick<PublishedFile, "digest" | "manifest">,
  about: About,
): ArtifactRecord {
  const at = timestampNow(clock);
  return {
    template_spec_fingerprint: "",
    source_image_ref: "",
    source_image_digest: "",
    digest,
    ext4_size_bytes: manifest.sizeBytes,
    data_bytes: measureData(manifest),
    entries: 0,
    writable_layer_size: "",
    status: "READY",
    last_error: "",
    gc_deadline: Math.floor((clock.now() + LIMITS.artifactTtlMs) / 1_000),
    cube_egress_ca_baked: false,
    cube_egress_ca_fingerprint: "",
    cube_egress_ca_targets_written: 0,
    download_token: random.uuid(),
    created_at: at,
    updated_at: at,
    ...about,
  };
}

export type Origin = Readonly<Record<string, string>>;
const FROM_SANDBOX: Origin = { made_from: "sandbox" };

/**
 * Makes the file a READY artifact on this node. May be called again for the same bytes.
 * @throws AppError artifact_corrupt when the file differs from its manifest, no_quorum
 */
export async function publishFile(
  deps: PublisherDeps,
  file: PublishedFile,
  about: About,
  origin = FROM_SANDBOX,
): Promise<ArtifactRecord> {
  const { store, folders } = deps;
  const scratch = store.scratchPath(about.artifact_id);
  if (scratch !== file.path) {
    await folders.remove(scratch);
    await folders.link(file.path, scratch);
  }
  return publishWith(deps, file, { about, origin }, (sidecar) =>
    store.publish(scratch, file.manifest, sidecar, file.packages?.bytes),
  );
}

/**
 * Like `publishFile`, for bytes that the store has already, as a file or in packs.
 * @throws AppError artifact_source_missing, no_quorum
 */
export function publishStored(
  deps: PublisherDeps,
  bytes: Omit<PublishedFile, "path">,
  about: About,
  origin: Origin,
): Promise<ArtifactRecord> {
  const { digest, packages } = bytes;
  return publishWith(deps, bytes, { about, origin }, async (sidecar) => {
    if (packages !== undefined) await deps.store.keepPackages(digest, packages.bytes);
    await deps.store.addSidecar(digest, sidecar);
  });
}

/** @param store makes the bytes visible on this node */
export async function publishWith(
  deps: PublisherDeps,
  file: Omit<PublishedFile, "path">,
  { about, origin = FROM_SANDBOX }: { readonly about: About; readonly origin?: Origin },
  store: (sidecar: ArtifactSidecar) => Promise<unknown>,
): Promise<ArtifactRecord> {
  const { records, facts, clock } = deps;
  const { artifact_id: id } = about;
  const { manifest, digest, packages } = file;
  const at = timestampNow(clock);
  const provenance = await deps.provenances.sign({
    image_ref: about.source_image_ref ?? "",
    image_digest: "",
    artifact_digest: digest,
    options: origin,
    ...(packages === undefined ? {} : { packages_digest: packages.digest }),
  });
  const made = { ...(provenance === undefined ? {} : { provenance }), built_on: facts.nodeId };
  const artifact = describeFile(deps, file, { ...made, ...about });
  return deps.files.run(id, async () => {
    await store({ artifact });
    const written = await records.update("artifact", id, (current) =>
      current?.status === "READY" && current.digest === digest ? undefined : artifact,
    );
    await facts.put("holding", id, {
      artifact_id: id,
      digest,
      size_bytes: manifest.sizeBytes,
      complete: true,
      verified_at: at,
    });
    return written ?? artifact;
  });
}
