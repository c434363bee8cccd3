/**
 * Publishes the disk of a snapshot as a packed artifact: the manifest of the root filesystem below
 * that disk, with the chunks that the guest has changed. The other chunks are neither read nor
 * copied, unless this node has them only in a whole file.
 */
import {
  ARTIFACTS_BY_DIGEST,
  AppError,
  CHUNK_SIZE_BYTES,
  DamagedFile,
  PACKING_STEP_CHUNKS,
  addPart,
  isNoFile,
  slices,
  toPartedImage,
  wholeFilePath,
  type ArtifactRecord,
  type ArtifactStore,
  type ChangedRun,
  type ChunkManifest,
  type CompactManifest,
  type DriverSnapshot,
  type PackSession,
  type PackedArtifacts,
  type RootfsLocation,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { compactManifest, expandManifest } from "../../../formats/packs/compact-manifest.ts";
import type { RunPackTask } from "../../../formats/packs/pack-tasks.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { Space } from "../disk/space.ts";
import type { EncodedPackages } from "./package-lists.ts";
import {
  measureData,
  publishWith,
  type About,
  type Origin,
  type PublisherDeps,
} from "./publish-file.ts";

export interface ChangesDeps extends PublisherDeps {
  readonly store: ArtifactStore;
  readonly driver: RuntimeDriver;
  readonly space: Pick<Space, "reserve">;
  readonly swarm: Pick<Swarm, "fetch">;
  readonly bulk: { readonly runPackTask: RunPackTask };
}

/** A new root filesystem, and the one that it was made from. */
export interface Derived {
  readonly digest: string;
  readonly rootfs: RootfsLocation;
  readonly parent: { readonly digest: string; readonly rootfs: RootfsLocation };
  /** The indexes of the chunks in which they differ. */
  readonly changed: readonly number[];
}

interface Publication {
  readonly snapshot: DriverSnapshot;
  /** See `RuntimeDriver.flattenSnapshot`. */
  readonly keep: boolean;
  readonly volumePaths?: string[][] | undefined;
  /** The artifact that the snapshot is believed to be based on. */
  readonly parent: ArtifactRecord | undefined;
  readonly about: About;
  readonly origin?: Origin;
  readonly listPackages?: (derived: Derived) => Promise<EncodedPackages | undefined>;
  readonly signal: AbortSignal;
}

export const canPublishChanges = ({ store, driver }: ChangesDeps): boolean =>
  store.packed?.isEnabled === true && driver.flattenChanges !== undefined;

/** Says where another thread reads stored bytes. @throws AppError artifact_source_missing */
export function locateRootfs(
  store: Pick<ArtifactStore, "findDigest" | "packed">,
  digest: string,
  manifest: CompactManifest,
): RootfsLocation {
  const found = store.findDigest(digest);
  if (found === undefined) throw missing(digest);
  const dir = found.isPacked === true ? store.packed?.dir : undefined;
  return dir === undefined ? { path: found.path } : { dir, manifest };
}

const missing = (digest: string): AppError =>
  new AppError("artifact_source_missing", `the root filesystem ${digest} is not on this node`);

/**
 * Call it only if `canPublishChanges`.
 * @returns the artifact, and the snapshot as `RuntimeDriver.flattenChanges` leaves it
 * @throws AppError snapshot_failed, disk_space_low, storage_not_writable
 */
export async function publishChanges(
  deps: ChangesDeps,
  publication: Publication,
): Promise<{ artifact: ArtifactRecord; snapshot: DriverSnapshot }> {
  const { store, driver } = deps;
  const { packed } = store;
  const { snapshot, keep, volumePaths, signal } = publication;
  if (packed === undefined) throw new AppError("internal", "this node has no packs");
  let artifact: ArtifactRecord | undefined;
  const target = {
    async store(parent: string, runs: readonly ChangedRun[]) {
      artifact = await storeChanges({ ...deps, packed }, publication, parent, runs);
      return wholeFilePath(packed.dir, artifact.digest);
    },
    readParent: (parent: string, indexes: readonly number[]) => store.readChunks(parent, indexes),
  };
  const flat = await driver.flattenChanges?.({ snapshot, target, keep, volumePaths }, { signal });
  if (flat !== undefined && artifact !== undefined) return { artifact, snapshot: flat };
  throw new AppError("internal", "the driver has not listed the changes of a disk");
}

type PackingDeps = ChangesDeps & { readonly packed: PackedArtifacts };

async function storeChanges(
  deps: PackingDeps,
  { parent: expected, about, origin, listPackages, signal }: Publication,
  parentDigest: string,
  runs: readonly ChangedRun[],
): Promise<ArtifactRecord> {
  const { store, packed, records, space, swarm, bulk } = deps;
  // After a rollback or a redo, a sandbox runs on other bytes than its template names.
  const parent =
    expected?.digest === parentDigest
      ? expected
      : records.index(ARTIFACTS_BY_DIGEST).findAfter(parentDigest)?.value;
  if (store.findDigest(parentDigest) === undefined || store.isSuspect(parentDigest)) {
    if (parent === undefined) throw missing(parentDigest);
    await swarm.fetch(parent, { signal });
  }
  const before = compactManifest(await store.manifest(parentDigest));
  const written = runs.reduce((sum, { from, count }) => sum + (from === undefined ? 0 : count), 0);
  const reservation = await space.reserve(written * CHUNK_SIZE_BYTES, "build");
  const session = packed.begin();
  try {
    const input = { ticket: session.ticket, parent: before, runs };
    const applied = await bulk.runPackTask("applyChanges", input, signal);
    if ("damagedPath" in applied) throw new DamagedFile(applied.damagedPath, "is damaged");
    const { digest, changed, changedBytes } = applied;
    const manifest = expandManifest(applied.manifest);
    await session.add(applied.entries);
    const source = locateRootfs(store, parentDigest, before);
    if ("path" in source) await packUnchanged(deps, session, { ...source, manifest }, signal);
    const packages = await listPackages?.({
      digest,
      rootfs: { dir: packed.dir, manifest: applied.manifest },
      parent: { digest: parentDigest, rootfs: source },
      changed,
    });
    const own = { key: digest, bytes: changedBytes };
    const inherited = parent && [...toPartedImage(parent).parts];
    const parts =
      inherited && digest !== parentDigest
        ? addPart(inherited, own, measureData(manifest))
        : inherited;
    const described = { about: { ...about, ...(parts && { parts }) }, ...(origin && { origin }) };
    return await publishWith(deps, { digest, manifest, packages }, described, (sidecar) =>
      packed.publish(manifest, sidecar, packages?.bytes),
    );
  } finally {
    session.close();
    reservation.release();
  }
}

/** Copies from the parent's whole file what the packs lack. Later results share these chunks. */
async function packUnchanged(
  { space, bulk }: PackingDeps,
  session: PackSession,
  { path, manifest }: { readonly path: string; readonly manifest: ChunkManifest },
  signal: AbortSignal,
): Promise<void> {
  const lacking = await session.keep(manifest);
  if (lacking.length === 0) return;
  const reservation = await space.reserve(lacking.length * CHUNK_SIZE_BYTES, "build");
  try {
    for (const indexes of slices(lacking, PACKING_STEP_CHUNKS)) {
      const input = { ticket: session.ticket, path, manifest, indexes };
      await session.add(await bulk.runPackTask("packFile", input, signal));
    }
  } catch (error) {
    // The parent may have moved into packs meanwhile. The publication reports missing chunks.
    if (!isNoFile(error)) throw error;
  } finally {
    reservation.release();
  }
}
