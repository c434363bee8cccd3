/**
 * Records in the data folder name files by absolute path, because earlier releases read them too.
 * The data folder may have moved since, so paths are resolved again from the record's own location.
 */
import { readFileSync, statSync } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { errorText, type DriverVolume } from "../../../../domain/index.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";

const ROOTFS = /\/(artifacts\/sha256\/[0-9a-f]{64}\/rootfs\.ext4)$/;

/**
 * Returns the current path of the root filesystem named in a record.
 * @param dir the snapshot's or sandbox's folder, two levels below the data folder
 */
export function rootfsFrom(dir: string, recorded: string): string {
  const below = ROOTFS.exec(recorded)?.[1];
  return below === undefined ? recorded : join(dirname(dirname(dir)), below);
}

/** Returns the digest of the artifact at that path; blank for any other file. */
export function findRootfsDigest(path: string): string {
  const hex = ROOTFS.exec(path)?.[1]?.split("/")[2];
  return hex === undefined ? "" : `sha256:${hex}`;
}

const VOLUME = /\/(volumes\/[^/]+)$/;

/** Does the same for the volumes of the sandbox in `dir`. */
export const volumesFrom = (
  dir: string,
  recorded: readonly DriverVolume[] = [],
): readonly DriverVolume[] =>
  recorded.map((volume) => {
    const below = VOLUME.exec(volume.path)?.[1];
    const path = below === undefined ? volume.path : join(dirname(dirname(dir)), below);
    return { ...volume, path };
  });

/** Reads a record. @param mayBlock see `RuntimeDriver.verifySnapshot` */
export const readJson = async (path: string, mayBlock = false): Promise<unknown> =>
  JSON.parse(mayBlock ? readFileSync(path, "utf8") : await readFile(path, "utf8")) as unknown;

export interface ExpectedFile {
  /** The file's name in messages. */
  readonly name: string;
  readonly path: string;
  readonly bytes: number | undefined;
  /** May be read on demand, and then has no file. */
  readonly isRootfs?: boolean;
}

/**
 * Describes the first file that is missing or has the wrong size. Undefined when all are intact.
 */
export async function verifyFiles(
  files: readonly ExpectedFile[],
  mayBlock = false,
): Promise<string | undefined> {
  for (const { name, path, bytes, isRootfs = false } of files) {
    try {
      const size = isRootfs
        ? (await findRootfs(path, mayBlock)).sizeBytes
        : (mayBlock ? statSync(path) : await stat(path)).size;
      if (size !== bytes) return `${name} has ${size} bytes, expected ${bytes ?? "none"}`;
    } catch (error) {
      return `${name} cannot be read: ${errorText(error)}`;
    }
  }
  return undefined;
}
