/**
 * In 0.3.0, a `VOLUME` inside a named volume has its files in that named volume. A new anonymous
 * volume would hide these files, so containers get none inside a volume that 0.3.0 has made.
 */
import {
  AppError,
  type MountRequest,
  type RunSandboxRequest,
  type VolumeInfo,
  findSourceSandbox,
  qualifiedName,
} from "../../domain/index.ts";
import { isEnclosedFolder } from "./container-volumes.ts";

export interface VolumeLookup {
  /** @param key a volume's name with its project */
  find(key: string): Promise<VolumeInfo | undefined>;
}

/** Returns the volume that would otherwise have the files at the path. */
function findOuterVolume({ mounts = [], guest = {} }: RunSandboxRequest, inner: string) {
  const [nearest] = [
    ...mounts.filter((mount) => !isReplaceable(mount)),
    ...(guest.folders ?? []),
    ...(guest.tmpfs ?? []),
  ]
    .filter(({ path }) => inner.startsWith(`${path}/`))
    .sort((a, b) => b.path.length - a.path.length);
  return mounts.find((mount) => mount === nearest);
}

const isReplaceable = (mount: MountRequest): boolean =>
  isEnclosedFolder(mount) ||
  (mount.anonymous === true && findSourceSandbox(mount.name) === undefined);

/** @param request a container's */
export async function withoutEnclosedVolumes(
  volumes: VolumeLookup,
  request: RunSandboxRequest,
  project: string | undefined,
): Promise<RunSandboxRequest> {
  const find = ({ name }: MountRequest) => volumes.find(qualifiedName(project, name));
  const mounts = [];
  for (const mount of request.mounts ?? []) {
    const outer = isReplaceable(mount) ? findOuterVolume(request, mount.path) : undefined;
    const volume = outer && (await find(outer));
    // 0.3.0 drops `allows_inner_volumes` when it writes a record, but keeps a later client's owner.
    const wouldHide =
      volume !== undefined && volume.allows_inner_volumes !== true && volume.owner === undefined;
    if (!wouldHide || (await find(mount)) !== undefined) mounts.push(mount);
  }
  return { ...request, mounts };
}

/** @throws AppError invalid_request if the request names a folder that has no files of its own */
export function assertNoEnclosedFolder({ mounts = [] }: RunSandboxRequest): void {
  const enclosed = mounts.find(isEnclosedFolder);
  if (enclosed === undefined) return;
  const what = `a container of 0.3.0 keeps ${enclosed.path} in the named volume above that folder`;
  const advice = "copy the files into a volume of their own, and mount that volume there";
  throw new AppError(
    "invalid_request",
    `${what}, and an anonymous volume would hide them: ${advice}`,
  );
}
