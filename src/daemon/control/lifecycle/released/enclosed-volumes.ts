/**
 * In 0.3.0, a `VOLUME` inside a named volume has its files in that named volume. A new anonymous
 * volume would hide these files, so containers get none inside a volume that 0.3.0 has made.
 */
import {
  type MountRequest,
  type RunSandboxRequest,
  findSourceSandbox,
  isAppError,
  isEnclosedFolder,
  qualifiedName,
  readOwner,
} from "../../../../domain/index.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";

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

export async function withoutEnclosedVolumes(
  volumeService: Pick<NodeVolumes, "find">,
  request: RunSandboxRequest,
  project: string | undefined,
): Promise<RunSandboxRequest> {
  if (request.mounts === undefined || readOwner(request)?.client !== "docker") return request;
  const find = ({ name }: MountRequest) =>
    volumeService.find(qualifiedName(project, name)).catch((error: unknown) => {
      if (!isAppError(error, "volume_not_found")) throw error;
      return undefined;
    });
  const mounts = [];
  for (const mount of request.mounts) {
    const outer = isReplaceable(mount) ? findOuterVolume(request, mount.path) : undefined;
    const volume = outer && (await find(outer));
    // A later docker-api sets an owner, which also a node with 0.3.0 keeps.
    const wouldHide =
      volume !== undefined && volume.allows_inner_volumes !== true && volume.owner === undefined;
    if (!wouldHide || (await find(mount)) !== undefined) mounts.push(mount);
  }
  return { ...request, mounts };
}
