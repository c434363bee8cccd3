/** Limits reads of a stopped sandbox to those whose result depends only on its root disk. */
import {
  AppError,
  type GuestFiles,
  createLinkResolver,
  isAppError,
} from "../../../domain/index.ts";
import { isWithin } from "../../agent/mount-plan.ts";

/** @param listMounts gives the paths of the sandbox's volumes and clients' folders */
export function limitToRootDisk(
  sandboxId: string,
  files: GuestFiles,
  listMounts: () => Promise<readonly string[]>,
): GuestFiles {
  /** @param readsBelow the result also depends on what is below the paths */
  async function assertOnDisk(paths: readonly string[], readsBelow: boolean): Promise<void> {
    const mounts = [...(await listMounts())];
    if (mounts.length === 0 || paths.length === 0) return;
    const refuseIf = (isAffected: (mount: string) => boolean): void => {
      const mount = mounts.find(isAffected);
      if (mount === undefined) return;
      const what = `sandbox ${sandboxId} is stopped, so its volume or folder at ${mount} cannot be read`;
      const hint = `run: templatecenter sandbox start --idle ${sandboxId}`;
      throw new AppError("wrong_status", what, { meta: { needs_guest: true, hint } });
    };
    // Most refusals need no look at the disk, which costs a boot.
    for (const path of paths)
      refuseIf((mount) => isWithin(path, mount) || (readsBelow && isWithin(mount, path)));
    const resolveMount = createLinkResolver((part) => files.stat(part));
    for (const mount of [...mounts]) mounts.push(await resolveMount(mount));
    const resolve = createLinkResolver(async (part) => {
      refuseIf((mount) => isWithin(part, mount));
      return files.stat(part).catch((error: unknown) => {
        // The next start would create this folder.
        if (isAppError(error, "file_not_found")) refuseIf((mount) => isWithin(mount, part));
        throw error;
      });
    });
    for (const path of paths) {
      const resolved = await resolve(path);
      if (readsBelow) refuseIf((mount) => isWithin(mount, resolved));
    }
  }

  return {
    stat: (path) => assertOnDisk([path], false).then(() => files.stat(path)),
    read: (path) => assertOnDisk([path], false).then(() => files.read(path)),
    pack: (path) => assertOnDisk([path], true).then(() => files.pack(path)),
    folders: {
      async list(path, options) {
        await assertOnDisk([path], true);
        const entries = await files.folders.list(path, options);
        // A link has the type of its target.
        const links = entries.flatMap((entry) => (entry.target === undefined ? [] : entry.path));
        await assertOnDisk(links, false);
        return entries;
      },
    },
  };
}
