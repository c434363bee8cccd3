/** Orders the steps with which native/guest/mount-volumes mounts a sandbox's volumes. */
import { hash } from "node:crypto";
import { posix } from "node:path";
import type { DriverVolume, GuestOptions } from "../../domain/index.ts";

export interface MountStep {
  readonly action:
    | ("unvisited" | "unchanged" | "unused")
    | ("open" | "open-read-only" | "link" | "chown" | "tidy" | "fill")
    | ("take" | "place" | "protect");
  readonly slot: number;
  readonly argument: string;
  /** The volume or tmpfs and its path, for the message of a failure. */
  readonly subject: string;
  readonly path: string;
}

type Place = Pick<MountStep, "slot" | "subject" | "path"> & { readonly readOnly?: boolean };

/** Names the link to a volume's device, which reaches the volume whatever covers its path. */
export const toDeviceLink = (mountPath: string): string =>
  `/dev/.volume-${hash("sha256", mountPath).slice(0, 16)}`;

export const isWithin = (inner: string, outer: string): boolean =>
  `${inner}/`.startsWith(posix.join(outer, "/"));

const compareDepth = (a: Place, b: Place): number =>
  a.path.split("/").length - b.path.split("/").length;

const toStep = (
  action: MountStep["action"],
  { slot, subject, path }: Place,
  argument = path,
): MountStep => ({ action, slot, argument, subject, path });

/** The agent looks these folders up in every guest. */
const ALWAYS_VISITED = ["/tmp", "/dev/shm"];

/**
 * Returns the steps that fail if mounts at the paths would hide files from running programs.
 * @param isCautious a look-up of a path also counts, because a new start of the image loses nothing
 */
export function planChecks(paths: readonly string[], isCautious: boolean): MountStep[] {
  const places = [...new Set(paths.map((path) => posix.resolve(path)))].map((path) => ({
    slot: 0,
    subject: "a mount",
    path,
  }));
  // These come first, because the other steps look the paths up.
  const visits = places.map((place) =>
    toStep(ALWAYS_VISITED.includes(place.path) ? "unchanged" : "unvisited", place),
  );
  return [...(isCautious ? visits : []), ...places.map((place) => toStep("unused", place))];
}

/**
 * Fills all volumes before any gets a mount point, and then places the outer folders first.
 * @param drives the devices' names, in the order of the volumes
 * @param options.tmpfs mounted already
 * @param hasOwner the sandbox's user is not root
 */
export function planMounts(
  volumes: readonly DriverVolume[],
  drives: readonly string[],
  { tmpfs = [], fill_volumes = false }: GuestOptions,
  hasOwner: boolean,
): MountStep[] {
  const steps: MountStep[] = [];
  const places: Place[] = [];
  for (const [slot, { name, mountPath, readOnly, mounts }] of volumes.entries()) {
    const volume = { slot, subject: `volume ${name}`, path: mountPath };
    const own = (mounts ?? [{ fill: fill_volumes }]).map((mount) => ({ ...volume, ...mount }));
    places.push(...own);
    steps.push(toStep(readOnly ? "open-read-only" : "open", volume, drives[slot] ?? ""));
    if (readOnly) continue;
    steps.push(toStep("link", volume, toDeviceLink(mountPath)));
    if (mounts !== undefined || fill_volumes) steps.push(toStep("tidy", volume));
    else if (hasOwner) steps.push(toStep("chown", volume));
    steps.push(...own.filter(({ fill }) => fill).map((place) => toStep("fill", place)));
  }
  const covered = [...new Set(tmpfs.map(({ path }) => posix.resolve(path)))]
    .filter((path) => places.some((place) => isWithin(path, place.path)))
    .map((path, index) => ({ slot: volumes.length + index, subject: "a tmpfs", path }))
    .sort(compareDepth);
  return [
    ...steps,
    ...covered.toReversed().map((place) => toStep("take", place)),
    ...[...places, ...covered].sort(compareDepth).map((place) => toStep("place", place)),
    ...places.filter(({ readOnly }) => readOnly).map((place) => toStep("protect", place)),
  ];
}
