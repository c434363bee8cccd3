/** Copies large files with as little extra disk space as the filesystem allows. */
import { chown, link, rm, stat } from "node:fs/promises";
import { commitFile } from "../../../storage/durable.ts";

/**
 * Shares blocks where the filesystem supports reflinks, and keeps holes.
 * @throws Error, or the signal's reason
 */
export async function copySparse(from: string, to: string, signal?: AbortSignal): Promise<void> {
  // A static import would take memory in each VM worker, and most never copy a file.
  const { execa } = await import("execa");
  const options = signal === undefined ? {} : { cancelSignal: signal };
  await execa("cp", ["--reflink=auto", "--sparse=always", from, to], options);
}

/** Creates a hard link, or a flushed copy if the file system cannot link the two paths. */
export async function linkOrCopy(from: string, to: string): Promise<void> {
  try {
    await link(from, to);
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (!["EXDEV", "EMLINK", "EPERM", "ENOTSUP", "ENOSYS"].includes(code)) throw error;
    // The name must never mean a part of the file.
    const scratch = `${to}.new`;
    try {
      await copySparse(from, scratch);
      await commitFile(scratch, to);
    } finally {
      await rm(scratch, { force: true });
    }
  }
}

/** Gives a new file the owner of a folder: an operator may work as root in the daemon's folders. */
export async function keepOwner(dir: string, path: string): Promise<void> {
  const { uid, gid } = await stat(dir);
  if (uid !== process.getuid?.()) await chown(path, uid, gid);
}
