/**
 * Gives an empty volume or subpath the files of a sandbox's image, through the guest that has the
 * disk. Other sandboxes may write there meanwhile, or replace any folder by a link. So the files are
 * unpacked in the volume's root, which no link can leave, and moved by nodes instead of paths,
 * without replacing anything.
 */
import { constants } from "node:os";
import { posix } from "node:path";
import { AppError } from "../../../domain/index.ts";
import type { OpenVolume } from "../sandboxes/temporary-guests.ts";
import type { OpenRequest } from "./volume-channel.ts";
import { type Ask, FuseError, type Place, ROOT_NODE, listFolder, lookUp } from "./volume-paths.ts";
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
    const isUnpacked = (await findFolder(ask, COMPLETE, target)) !== undefined;
    if (!isUnpacked && !(await isEmpty(ask, target))) return;
    await volume.guest.folders.remove(partial);
    if (!isUnpacked) {
      try {
        const options = { root: volume.root, create: true, keepOwners: true };
        await volume.guest.unpack(`/${PARTIAL}`, await readArchive(), options);
        await moveUnlessTaken(ask, await findUnpacked(ask, skip), complete);
      } finally {
        await volume.guest.folders.remove(partial);
      }
    }
    const { node, access, isFolder } = await lookUp(ask, complete);
    if (!isFolder) return;
    for (const entry of await Array.fromAsync(listFolder(ask, node)))
      await moveUnlessTaken(ask, entry, { ...entry, parent: target });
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

async function isEmpty(ask: Ask, folder: bigint): Promise<boolean> {
  for await (const { name } of listFolder(ask, folder))
    if (name !== PARTIAL && name !== "lost+found") return false;
  return true;
}

/**
 * Returns the archive's folder in `PARTIAL`.
 * @param skip relative paths whose content belongs to other mounts. That content stays in `PARTIAL`.
 */
async function findUnpacked(ask: Ask, skip: readonly string[]): Promise<Place> {
  const { node: partial } = await lookUp(ask, { parent: ROOT_NODE, name: PARTIAL });
  const [folder] = await Array.fromAsync(listFolder(ask, partial));
  if (folder?.isFolder !== true)
    throw new AppError("file_failed", "the image has no folder that could fill the volume");
  const { node } = await lookUp(ask, folder);
  let skipped = 0;
  for (const path of skip) {
    const inner = await findFolder(ask, path, node);
    for (const entry of inner === undefined ? [] : await Array.fromAsync(listFolder(ask, inner)))
      await moveUnlessTaken(ask, entry, { parent: partial, name: `${FILL_PREFIX}${skipped++}` });
  }
  return folder;
}
