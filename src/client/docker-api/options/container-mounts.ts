/** Reads the volumes and binds in a container's configuration. */
import { randomBytes } from "node:crypto";
import { posix } from "node:path";
import { ANONYMOUS_LABEL } from "../../../domain/index.ts";
import { type Mount, toMount } from "../../sandboxes/mounts.ts";
import type { ContainerConfig } from "./container-config.ts";
import { DockerError } from "../protocol/errors.ts";

type Host = ContainerConfig["HostConfig"];
type Labels = Record<string, string>;

/** A bind has `volume` if a volume stands for its folder. */
export type ContainerMount = Mount & { readonly volume?: string };

export const describeAnonymousVolume = (labels?: Labels) => ({
  name: randomBytes(32).toString("hex"),
  labels: { ...labels, [ANONYMOUS_LABEL]: "" },
});

export function toAnonymousMount(path: string, givenLabels?: Labels): Mount {
  const { name, labels } = describeAnonymousVolume(givenLabels);
  return { name, path, share: true, anonymous: true, create: { labels } };
}

function readBind(text: string): Mount {
  if (/^\/[^:]*$/.test(text)) return toAnonymousMount(text);
  const [, source, path, modes] = /^([^.:][^:]*):(\/[^:]*)(?::([^:]+))?$/.exec(text) ?? [];
  if (source === undefined || path === undefined)
    throw new DockerError(400, `invalid volume specification: '${text}'`);
  const mount = toMount(source, path, modes);
  return mount.bind === undefined ? { ...mount, share: true, create: {} } : mount;
}

function readMount(mount: NonNullable<Host["Mounts"]>[number]): Mount {
  const { Type, Source: name, Target: path, ReadOnly: read_only, BindOptions } = mount;
  if (Type === "bind") {
    if (!name.startsWith("/"))
      throw new DockerError(400, `invalid mount path: '${name}' mount path must be absolute`);
    return { name, path, read_only, bind: BindOptions?.CreateMountpoint ? "created" : "existing" };
  }
  const { Labels: labels, NoCopy: nocopy, Subpath = "" } = mount.VolumeOptions ?? {};
  if (Subpath !== "" && name === "")
    throw new DockerError(400, "must not set Subpath when using anonymous volumes");
  const subpath = posix.normalize(Subpath).replace(/(.)\/$/, "$1");
  if (/^(\/|\.\.(\/|$))/.test(subpath))
    throw new DockerError(400, "subpath must be a relative path within the volume");
  const volume =
    name === "" ? toAnonymousMount(path, labels) : { name, path, share: true, create: { labels } };
  return { ...volume, read_only, nocopy, ...(subpath !== "." && { subpath }) };
}

/**
 * The container's own mounts replace inherited mounts of the same path.
 * @throws DockerError, AppError invalid_request
 */
export function listMounts(
  { Binds = [], Mounts = [], Tmpfs = {} }: Host,
  inherited: readonly ContainerMount[] = [],
): ContainerMount[] {
  const own = [
    ...Binds.map(readBind),
    ...Mounts.filter(({ Type }) => Type !== "tmpfs").map(readMount),
  ].map((mount) => ({ ...mount, path: posix.resolve("/", mount.path) }));
  const tmpfsPaths = [
    ...Object.keys(Tmpfs),
    ...Mounts.filter(({ Type }) => Type === "tmpfs").map(({ Target }) => Target),
  ];
  const taken = new Set(tmpfsPaths.map((path) => posix.resolve("/", path)));
  for (const { path } of own) {
    if (taken.has(path)) throw new DockerError(400, `Duplicate mount point: ${path}`);
    taken.add(path);
  }
  const lastByPath = new Map(inherited.map((mount) => [mount.path, mount]));
  return [...own, ...[...lastByPath.values()].filter(({ path }) => !taken.has(path))];
}
