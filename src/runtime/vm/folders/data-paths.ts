/**
 * Records in the data folder name files by absolute path, and the data folder may have moved since.
 * So paths are resolved again from the record's own location.
 */
import { basename, dirname, join } from "node:path";
import type { z } from "zod";
import {
  DamagedFile,
  errorText,
  findFileProblem,
  readingFile,
  type DriverVolume,
} from "../../../domain/index.ts";
import { readSmallFile, readStatus } from "../../../system/files/small-reads.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { BASES_FOLDER } from "./sandbox-folders.ts";

const ROOTFS = /\/(artifacts\/sha256\/[0-9a-f]{64}\/rootfs\.ext4)$/;

const isInBases = (path: string): boolean => basename(dirname(path)) === BASES_FOLDER;

/**
 * Returns the current path of the root filesystem named in a record.
 * @param dir the snapshot's or sandbox's folder, two levels below the data folder; or the folder
 *   of a base snapshot, whose placeholder for the root filesystem lies beside that folder
 */
export function rootfsFrom(dir: string, recorded: string): string {
  if (isInBases(dir) && isInBases(recorded)) return join(dirname(dir), basename(recorded));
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

/**
 * @param mayBlock see `RuntimeDriver.verifySnapshot`
 * @throws DamagedFile
 */
export const readRecord = <T>(path: string, schema: z.ZodType<T>, mayBlock?: boolean): Promise<T> =>
  readingFile(path, async () => schema.parse(JSON.parse(await readSmallFile(path, mayBlock))));

export interface ExpectedFile {
  readonly path: string;
  readonly bytes: number | undefined;
  /** May be read on demand, and then has no file. */
  readonly isRootfs?: boolean;
}

/** @throws DamagedFile when a file is missing or has the wrong size */
export async function assertSizes(
  files: readonly ExpectedFile[],
  mayBlock?: boolean,
): Promise<void> {
  const check = async ({ path, bytes, isRootfs = false }: ExpectedFile) => {
    const size = isRootfs
      ? (await findRootfs(path, mayBlock)).sizeBytes
      : Number((await readStatus(path, mayBlock)).size);
    if (size !== bytes)
      throw new DamagedFile(path, `has ${size} bytes, expected ${bytes ?? "none"}`);
  };
  await Promise.all(files.map((file) => readingFile(file.path, () => check(file))));
}

/** Turns a check into the result of `RuntimeDriver.verifySnapshot`. */
export const findProblem = (check: Promise<unknown>): Promise<string | undefined> =>
  check.then(
    () => undefined,
    (error: unknown) => findFileProblem(error) ?? errorText(error),
  );
