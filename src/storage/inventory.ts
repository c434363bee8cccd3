/**
 * Reads from disk alone what the artifact folder holds: one folder for each digest, with the bytes,
 * their chunk manifest, and a sidecar for each artifact id that refers to them. A packed image has
 * its bytes and its manifest in the chunk store instead.
 *
 * A disk may appear late, go away for a while or refuse a read. So a failed access says nothing
 * about the bytes: they stay in place and are checked again later. Only a file that is there, and
 * whose size differs from every record of it, counts as damaged.
 */
import { access, readFile, readdir, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  artifactRecordSchema,
  errorText,
  heldManifestPath,
  isAppError,
  isNoFile,
  isSafeId,
  readManifestSize,
} from "../domain/index.ts";
import type { ArtifactSidecar, Log } from "../domain/index.ts";
import { defineCodec } from "./codec.ts";
import { makeFolders, syncFolder } from "../system/durable.ts";

export const ROOTFS = "rootfs.ext4";
export const CHUNKS = "chunks.bin";
/** Not `.json`, which sidecars have. */
export const PACKAGES = "packages.gz";
/** In the name of a folder in `staging`, precedes the digest that is being removed. */
export const REMOVED = "-removed-";
const SIDECAR = /^(.+?)\.json(\.bad)?$/;
const HEX = /^[0-9a-f]{64}$/;
const PARALLEL = 16;

export const sidecarCodec = defineCodec<ArtifactSidecar>("artifact sidecar", (value) => {
  const { artifact } = value as { artifact?: unknown };
  return { artifact: artifactRecordSchema.parse(artifact) };
});

/** Bytes held under one digest, and the artifacts that refer to them. */
export interface HeldBytes {
  readonly hex: string;
  /** -1, which no file can have, while the bytes cannot be used. */
  readonly sizeBytes: number;
  /** Space that they take, without holes; absent if they are packed or cannot be used. */
  readonly diskBytes?: number;
  readonly isPacked?: boolean;
  /** The folder has neither bytes nor a manifest, as that of a packed image without its manifest. */
  readonly mayBePacked?: boolean;
  readonly sidecars: Map<string, ArtifactSidecar>;
  /** Why the bytes cannot be used now. */
  readonly unusableReason?: string;
}

/** The unit in which `stat` counts, on every filesystem. */
const STAT_BLOCK_BYTES = 512;

/** Measures the files of one digest. */
export async function measureDiskBytes(dir: string): Promise<number> {
  const found = await Promise.all([ROOTFS, CHUNKS].map((name) => stat(join(dir, name))));
  return found.reduce((sum, { blocks }) => sum + blocks * STAT_BLOCK_BYTES, 0);
}

export interface ArtifactFolders {
  /** One folder for each digest. */
  readonly bytes: string;
  /** Folders being created or removed; emptied at start. On the same filesystem as `bytes`. */
  readonly staging: string;
  /** Scratch files of builds; emptied at start. */
  readonly scratch: string;
  /** Folders with damaged bytes, kept for an operator to inspect. */
  readonly damaged: string;
  /** The chunk store. */
  readonly chunks: string;
}

/** Creates the folders, and empties those whose content does not outlive the process. */
export async function prepareFolders(folders: ArtifactFolders): Promise<void> {
  // A packed image's manifest goes after its folder, and would keep its chunks after a crash.
  for (const name of await readdir(folders.staging).catch(() => [])) {
    const [, hex = ""] = name.split(REMOVED);
    if (!HEX.test(hex) || (await isThere(join(folders.bytes, hex)))) continue;
    await rm(heldManifestPath(folders.chunks, `sha256:${hex}`), { force: true, recursive: true });
  }
  for (const folder of [folders.staging, folders.scratch]) {
    await rm(folder, { recursive: true, force: true });
  }
  for (const folder of [folders.bytes, folders.staging, folders.scratch, folders.damaged]) {
    await makeFolders(folder, 0o700);
  }
  await syncFolder(dirname(folders.bytes));
}

/** Reads the folders of `names`. Problems are logged and never stop the scan. */
export async function readInventory(
  folders: ArtifactFolders,
  names: readonly string[],
  log: Log,
): Promise<HeldBytes[]> {
  const found: HeldBytes[] = [];
  // Folders with other names hold no artifact bytes: the search for orphans reports them.
  const digests = names.filter((name) => HEX.test(name));
  let next = 0;
  const work = async (): Promise<void> => {
    for (let hex = digests[next++]; hex !== undefined; hex = digests[next++]) {
      const held = await readHeld(folders, hex, log);
      if (held !== undefined) found.push(held);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
  return found;
}

/** Reads the folder of one digest. @returns undefined when the folder was quarantined as damaged */
async function readHeld(
  folders: ArtifactFolders,
  hex: string,
  log: Log,
): Promise<HeldBytes | undefined> {
  const dir = join(folders.bytes, hex);
  const unusable = (unusableReason: string): HeldBytes => ({
    hex,
    sizeBytes: -1,
    sidecars: new Map(),
    unusableReason,
  });
  try {
    const packed = await readPacked(folders, hex, log);
    if (packed !== undefined) return packed;
    const file = await stat(join(dir, ROOTFS));
    if (!file.isFile()) return unusable(`${ROOTFS} is not a regular file`);
    const sidecars = await readSidecars(dir, hex, log);
    const isStated = ({ artifact }: ArtifactSidecar) => artifact.ext4_size_bytes === file.size;
    const right = [...sidecars].filter(([, sidecar]) => isStated(sidecar));
    if (sidecars.size > 0 && right.length === 0) {
      const [stated] = [...sidecars.values()].map(({ artifact }) => artifact.ext4_size_bytes);
      await quarantineFolder(
        folders,
        hex,
        `the file has ${file.size} bytes, expected ${stated}`,
        log,
      );
      return undefined;
    }
    if (!(await stat(join(dir, CHUNKS))).isFile())
      return unusable(`${CHUNKS} is not a regular file`);
    const diskBytes = await measureDiskBytes(dir);
    return { hex, sizeBytes: file.size, diskBytes, sidecars: new Map(right) };
  } catch (error) {
    if (isAppError(error, "catalog_too_new")) throw error;
    const names = await readdir(dir).catch((): string[] => []);
    const mayBePacked = names.length > 0 && !names.includes(ROOTFS) && !names.includes(CHUNKS);
    return { ...unusable(errorText(error)), ...(mayBePacked && { mayBePacked }) };
  }
}

/** Undefined unless the image is packed. The first use of its manifest finds damage to that. */
async function readPacked(
  folders: ArtifactFolders,
  hex: string,
  log: Log,
): Promise<HeldBytes | undefined> {
  const manifest = heldManifestPath(folders.chunks, `sha256:${hex}`);
  try {
    await access(manifest);
  } catch (error) {
    if (isNoFile(error)) return undefined;
    throw error;
  }
  const sidecars = await readSidecars(join(folders.bytes, hex), hex, log);
  const [stated] = [...sidecars.values()].map(({ artifact }) => artifact.ext4_size_bytes);
  const sizeBytes = stated ?? readManifestSize(await readFile(manifest));
  return { hex, sizeBytes, sidecars, isPacked: true };
}

async function quarantineFolder(
  folders: ArtifactFolders,
  hex: string,
  reason: string,
  log: Log,
): Promise<void> {
  log.error("an artifact's folder is damaged and is quarantined", {
    digest: `sha256:${hex}`,
    reason,
  });
  let target = join(folders.damaged, hex);
  for (let number = 2; await isThere(target); number++) {
    target = join(folders.damaged, `${hex}.${number}`);
  }
  await rename(join(folders.bytes, hex), target);
}

const isThere = (path: string): Promise<boolean> =>
  access(path).then(
    () => true,
    () => false,
  );

/** Reads the valid sidecars. @throws when one is unreadable now, or a newer release wrote it */
async function readSidecars(
  dir: string,
  hex: string,
  log: Log,
): Promise<Map<string, ArtifactSidecar>> {
  const sidecars = new Map<string, ArtifactSidecar>();
  const names = await readdir(dir);
  for (const name of names) {
    const [, id, bad] = SIDECAR.exec(name) ?? [];
    if (id === undefined || (bad !== undefined && names.includes(`${id}.json`))) continue;
    const sidecar = await readSidecar(dir, { id, name, hex, isBad: bad !== undefined }, log);
    if (sidecar !== undefined) sidecars.set(id, sidecar);
  }
  return sidecars;
}

/** Reads one sidecar. Restores a quarantined sidecar if it is valid now. */
async function readSidecar(
  dir: string,
  { id, name, hex, isBad }: { id: string; name: string; hex: string; isBad: boolean },
  log: Log,
): Promise<ArtifactSidecar | undefined> {
  const path = join(dir, `${id}.json`);
  const text = await readFile(join(dir, name), "utf8");
  try {
    const sidecar = sidecarCodec.decode(text);
    const { artifact_id, digest } = sidecar.artifact;
    if (!isSafeId(id) || artifact_id !== id || digest !== `sha256:${hex}`) {
      throw new Error(`it names ${artifact_id} and ${digest}`);
    }
    if (isBad) await rename(`${path}.bad`, path);
    return sidecar;
  } catch (error) {
    if (isBad) return undefined;
    if (isAppError(error, "catalog_too_new")) throw error;
    log.error("an artifact's sidecar is invalid and is quarantined", {
      artifact: id,
      reason: errorText(error),
    });
    await rename(path, `${path}.bad`);
    return undefined;
  }
}
