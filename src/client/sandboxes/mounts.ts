/** The volumes and host folders that a user asks for with `--volume` or `--mount`. */
import { AppError, type ContainerVolume, parseVolumeModes } from "../../domain/core.ts";
import { resolveHostFolder } from "../folders/host-folder.ts";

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

/** @throws AppError invalid_request */
export const splitMounts = (mounts: readonly Mount[]) => ({
  volumes: mounts.filter(({ bind }) => bind === undefined),
  folders: mounts.filter(({ bind }) => bind !== undefined).map(toHostFolder),
});
