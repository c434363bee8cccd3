/**
 * Gives an empty volume or subpath the files of a sandbox's image, through the guest that has the
 * disk. Other sandboxes may write there meanwhile, or replace the subpath by a link. So the files are
 * unpacked in the volume's root, and moved by nodes instead of paths, without replacing anything.
 */
import { constants } from "node:os";
import { posix } from "node:path";
import { AppError } from "../../../domain/index.ts";
import type { OpenVolume } from "../sandboxes/temporary-guests.ts";
import type { OpenRequest } from "./volume-channel.ts";
import { type Ask, FuseError, ROOT_NODE, listFolder, lookUp } from "./volume-paths.ts";
import { moveUnlessTaken, setAccess, toAsk } from "./volume-requests.ts";

export const FILL_PREFIX = ".templatecenter-fill-";
/** The archive is unpacked here, so that a half-filled volume still counts as empty. */
const PARTIAL = `${FILL_PREFIX}partial`;
/** Has all the files. native/guest/mount-volumes uses both names too, and finishes the work. */
const COMPLETE = `${FILL_PREFIX}complete`;

type ReadArchive = () => Promise<AsyncIterable<Uint8Array>>;

/**
 * @param readArchive requests an archive with one folder, if the volume is empty
 * @throws AppError file_failed, sandbox_unavailable
 */
export async function fillIfEmpty(
  volume: OpenVolume,
  readArchive: ReadArchive,
  { skip, subpath }: NonNullable<OpenRequest["fill"]>,
): Promise<void> {
  const connection = await volume.guest.exportVolume(volume.root, false);
  const ask = toAsk(connection);
  const partial = posix.join(volume.root, PARTIAL);
  try {
    const target = await findFolder(ask, subpath);
    if (target === undefined) return;
    const complete = { parent: target, name: COMPLETE };
    if ((await findFolder(ask, COMPLETE, target)) === undefined) {
      for await (const { name } of listFolder(ask, target))
        if (name !== PARTIAL && name !== "lost+found") return;
      await unpack(volume, partial, readArchive, skip, async (name) => {
        const { node: parent } = await lookUp(ask, { parent: ROOT_NODE, name: PARTIAL });
        await moveUnlessTaken(ask, { parent, name: toBytes(name) }, complete);
      });
    } else await volume.guest.folders.remove(partial);
    const { node, access, isFolder } = await lookUp(ask, complete);
    if (!isFolder) return;
    const entries = [];
    for await (const entry of listFolder(ask, node)) entries.push(entry);
    for (const entry of entries) await moveUnlessTaken(ask, entry, { ...entry, parent: target });
    await setAccess(ask, target, access);
    await moveUnlessTaken(ask, complete, { parent: ROOT_NODE, name: PARTIAL });
    await volume.guest.folders.remove(partial);
  } catch (error) {
    if (!(error instanceof FuseError)) throw error;
    throw new AppError("file_failed", `the volume could not be filled: ${error.message}`);
  } finally {
    connection.close();
  }
}

const toBytes = (name: string): string => Buffer.from(name).toString("latin1");

/** Returns the folder's node, unless the folder is missing or behind a link. */
async function findFolder(ask: Ask, path?: string, from = ROOT_NODE): Promise<bigint | undefined> {
  let parent = from;
  for (const name of path?.split("/") ?? []) {
    const found = await lookUp(ask, { parent, name: toBytes(name) }).catch((error: unknown) => {
      if (!(error instanceof FuseError) || error.errno !== constants.errno.ENOENT) throw error;
    });
    if (found?.isFolder !== true) return undefined;
    parent = found.node;
  }
  return parent;
}

/**
 * @param skip relative paths whose content belongs to other mounts
 * @param take moves the archive's folder out of `partial`
 */
async function unpack(
  { guest }: OpenVolume,
  partial: string,
  readArchive: ReadArchive,
  skip: readonly string[],
  take: (name: string) => Promise<void>,
): Promise<void> {
  await guest.folders.remove(partial);
  try {
    await guest.unpack(partial, await readArchive(), { create: true, keepOwners: true });
    const [folder] = await guest.folders.list(partial);
    if (folder?.type !== "folder" || folder.target !== undefined)
      throw new AppError("file_failed", "the image has no folder that could fill the volume");
    for (const path of skip) await emptyFolder(guest, folder.path, path.split("/"));
    await take(folder.name);
  } finally {
    await guest.folders.remove(partial);
  }
}

/** Follows no link, which could lead to the files of the guest with the disk. */
async function emptyFolder(
  guest: OpenVolume["guest"],
  parent: string,
  [next, ...rest]: readonly string[],
): Promise<void> {
  for (const { name, path, type, target } of await guest.folders.list(parent)) {
    if (next === undefined) await guest.folders.remove(path);
    else if (name === next && type === "folder" && target === undefined)
      await emptyFolder(guest, path, rest);
  }
}
