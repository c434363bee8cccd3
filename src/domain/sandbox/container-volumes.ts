/** Turns the volumes of a container into the `volumes` or `mounts` of its start request. */
import { AppError } from "../base/errors.ts";
import type { MountRequest } from "../guest/volumes/mount.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";

export interface ContainerVolume extends Omit<MountRequest, "fill"> {
  /** Other sandboxes may write to the volume at the same time. */
  readonly share?: boolean;
  /** Leaves an empty volume empty. An exclusive volume is never filled. */
  readonly nocopy?: boolean;
}

/** Docker's modes for SELinux, propagation and caches, which mean nothing for a VM. */
const IGNORED_MODE = /^(z|Z|r?private|cached|delegated|consistent)$/;

/**
 * Reads the part after the folder in `data:/data:ro,nocopy`.
 * @throws AppError invalid_request
 */
export function parseVolumeModes(
  text = "rw",
): Pick<ContainerVolume, "read_only" | "share" | "nocopy"> {
  const modes = text.split(",").filter((mode) => !IGNORED_MODE.test(mode));
  const unknown = modes.find((mode) => !["ro", "rw", "nocopy", "share"].includes(mode));
  if (unknown !== undefined)
    throw new AppError("invalid_request", `the mode "${unknown}" of a volume is not supported`);
  if (modes.includes("ro") && modes.includes("rw"))
    throw new AppError("invalid_request", "a volume cannot have both modes ro and rw");
  return {
    ...(modes.includes("ro") && { read_only: true }),
    ...(modes.includes("share") && { share: true }),
    ...(modes.includes("nocopy") && { nocopy: true }),
  };
}

/** Splits `SOURCE:/FOLDER` or `SOURCE:/FOLDER:MODES`. Undefined for any other text. */
export function splitVolumeText(text: string) {
  const [, source, path, modes] = /^([./].*|[^:~][^:]*):(\/[^:]*)(?::([\w,]+))?$/s.exec(text) ?? [];
  return source === undefined || path === undefined ? undefined : { source, path, modes };
}

/** @throws AppError invalid_request if only some of the volumes are shared */
export function toVolumeFields(
  volumes: readonly ContainerVolume[],
): Pick<RunSandboxRequest, "volumes" | "mounts"> {
  if (volumes.length === 0) return {};
  if (!volumes.some(({ share }) => share))
    return { volumes: volumes.map(({ name, path, read_only }) => ({ name, path, read_only })) };
  const exclusive = volumes.find(({ share }) => !share);
  if (exclusive !== undefined) {
    throw new AppError(
      "invalid_request",
      `a sandbox shares all of its volumes or none: add the mode share to ${exclusive.name}`,
    );
  }
  return {
    mounts: volumes.map(({ share: _share, nocopy, ...mount }) => ({ ...mount, fill: !nocopy })),
  };
}
