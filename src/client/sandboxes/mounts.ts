/** The volumes and host folders that a user asks for with `--volume` or `--mount`. */
import { posix } from "node:path";
import { AppError, type ContainerVolume, parseVolumeModes } from "../../domain/core.ts";
import { NULL_SOURCE, resolveHostFolder } from "../folders/host-folder.ts";

/** With `bind`, the name is a path of this machine. As with docker, only `--volume` creates it. */
export type Mount = ContainerVolume & { readonly bind?: "existing" | "created" };

/**
 * Reads the parts of `SOURCE:/FOLDER:MODES`.
 * @throws AppError invalid_request
 */
export const toMount = (source: string, path: string, modes?: string): Mount => ({
  name: source,
  path,
  ...parseVolumeModes(modes),
  ...(/^[./]/.test(source) && { bind: "created" }),
});

/** @throws AppError invalid_request */
export function toHostFolder({ name, path, read_only, bind, nocopy, share }: Mount) {
  if (nocopy || share)
    throw new AppError("invalid_request", `nocopy and share apply to volumes, not to ${name}`);
  return resolveHostFolder(name, path, { readOnly: read_only, creates: bind === "created" });
}

/**
 * A guest may get a volume's whole disk, so nothing outside of the guest could hide a file of the
 * volume. The daemon cannot refuse this, because it does not learn a folder's source.
 * @throws AppError invalid_request
 */
export function assertCanHide(mounts: readonly Mount[]): void {
  const all = mounts.map((mount) => ({ ...mount, path: posix.resolve("/", mount.path) }));
  for (const { path } of all.filter(({ name }) => name === NULL_SOURCE)) {
    const [outer] = all
      .filter((other) => path.startsWith(`${other.path}/`))
      .toSorted((a, b) => b.path.length - a.path.length);
    if (outer === undefined || outer.bind !== undefined || outer.anonymous === true) continue;
    throw new AppError(
      "invalid_request",
      `${NULL_SOURCE} cannot hide ${path} in the volume ${outer.name}, because root in the sandbox can unmount it: keep the file in another volume, or mount only a subpath without the file`,
    );
  }
}

/** @throws AppError invalid_request */
export function splitMounts(mounts: readonly Mount[]) {
  assertCanHide(mounts);
  return {
    volumes: mounts.filter(({ bind }) => bind === undefined),
    folders: mounts.filter(({ bind }) => bind !== undefined).map(toHostFolder),
  };
}
