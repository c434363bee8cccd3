/** Gives an empty volume the files of a sandbox's image, through the guest that has the disk. */
import { posix } from "node:path";
import { AppError, isAppError } from "../../../domain/index.ts";
import type { OpenVolume } from "../sandboxes/temporary-guests.ts";

export const FILL_PREFIX = ".templatecenter-fill-";
/** The archive is unpacked here, so that a half-filled volume still counts as empty. */
const PARTIAL = `${FILL_PREFIX}partial`;
/** Has all the files. native/guest/mount-volumes uses both names too, and finishes the work. */
const COMPLETE = `${FILL_PREFIX}complete`;

/** Returns the subpath's folder in the guest, unless the folder is missing or behind a link. */
export async function findFolder(
  { guest, root }: OpenVolume,
  subpath?: string,
): Promise<string | undefined> {
  let path = root;
  for (const name of subpath?.split("/") ?? []) {
    path = posix.join(path, name);
    const found = await guest.stat(path).catch((error: unknown) => {
      if (!isAppError(error, "file_not_found")) throw error;
    });
    if (found?.type !== "folder" || found.target !== undefined) return undefined;
  }
  return path;
}

/**
 * @param readArchive requests an archive with one folder, if the volume is empty
 * @param skip relative paths whose content belongs to other mounts
 */
export async function fillIfEmpty(
  { guest, root }: OpenVolume,
  readArchive: () => Promise<AsyncIterable<Uint8Array>>,
  skip: readonly string[],
): Promise<void> {
  const { folders } = guest;
  const [partial, complete] = [posix.join(root, PARTIAL), posix.join(root, COMPLETE)];
  const names = (await folders.list(root)).map(({ name }) => name);
  if (!names.includes(COMPLETE)) {
    if (names.some((name) => name !== PARTIAL && name !== "lost+found")) return;
    await folders.remove(partial);
    try {
      await guest.unpack(partial, await readArchive(), { create: true, keepOwners: true });
      const [folder] = await folders.list(partial);
      if (folder?.type !== "folder" || folder.target !== undefined)
        throw new AppError("file_failed", "the image has no folder that could fill the volume");
      for (const path of skip) await emptyFolder(guest, folder.path, path.split("/"));
      await folders.move(folder.path, complete);
    } finally {
      await folders.remove(partial);
    }
  }
  const folder = await guest.stat(complete);
  // A sandbox's link could lead to another subpath, or to the files of the guest with the disk.
  if (folder.type !== "folder" || folder.target !== undefined) return;
  // The sandbox with the disk may have written meanwhile.
  const written = new Set((await folders.list(root)).map(({ name }) => name));
  for (const { name, path } of await folders.list(complete))
    if (!written.has(name)) await folders.move(path, posix.join(root, name));
  await folders.setOwner(root, folder);
  await folders.setMode(root, folder.mode);
  await folders.remove(complete);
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
