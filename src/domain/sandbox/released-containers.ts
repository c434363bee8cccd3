/**
 * Reads the containers of 0.3.0's docker-api. They have `volumes` as disks, further volumes as
 * `shares` in their client's data, and anonymous volumes as folders of their own disk.
 */
import { z } from "zod";
import { readOwner } from "../access/owner-labels.ts";
import type { GuestOptions } from "../guest/guest-options.ts";
import { type SandboxMount, mountSchema } from "../guest/mount.ts";
import type { SandboxInfo } from "./sandbox.ts";

type Container = Pick<
  SandboxInfo,
  "sandbox_id" | "labels" | "owner" | "volumes" | "mounts" | "deferred_mounts"
>;

interface StoredOptions {
  readonly guest?: GuestOptions | undefined;
  readonly client_data?: string | undefined;
}

const sharesSchema = z.object({
  shares: z.array(mountSchema.pick({ name: true, path: true, read_only: true })),
});

function readShares({ client_data = "", guest }: StoredOptions): SandboxMount[] {
  try {
    const { shares } = sharesSchema.parse(JSON.parse(client_data));
    return shares.filter(({ path }) => guest?.folders?.some((folder) => folder.path === path));
  } catch {
    // Any client may have written any text.
    return [];
  }
}

function normalizePath(path: string): string {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return `/${parts.join("/")}`;
}

/** Returns the id of the container on whose disk a volume with such a name begins. */
export const findSourceSandbox = (volumeName: string): string | undefined =>
  /^(sb-[0-9a-f]{24})-volume-\d+$/.exec(volumeName)?.[1];

/** Undefined unless the sandbox is a container with volumes in the form of 0.3.0. */
export function readReleasedMounts(
  container: Container,
  stored: StoredOptions,
): { readonly mounts: SandboxMount[]; readonly deferred: SandboxMount[] } | undefined {
  const { sandbox_id, volumes = [] } = container;
  const isConverted = (container.mounts ?? container.deferred_mounts) !== undefined;
  if (isConverted || readOwner(container)?.client !== "docker") return undefined;
  const { writable_folders = [], tmpfs = [], folders = [], fill_volumes } = stored.guest ?? {};
  const mounts = [...volumes, ...readShares(stored)].map((mount) =>
    fill_volumes === true ? { ...mount, fill: true } : mount,
  );
  const covered = [...mounts, ...tmpfs, ...folders].map(({ path }) => normalizePath(path));
  const deferred = [...new Set(writable_folders.map(normalizePath))]
    .filter((path) => !covered.includes(path) && mountSchema.shape.path.safeParse(path).success)
    .map((path, at) => ({ name: `${sandbox_id}-volume-${at + 1}`, path, anonymous: true }))
    .filter(({ name }) => findSourceSandbox(name) !== undefined);
  return mounts.length + deferred.length === 0 ? undefined : { mounts, deferred };
}

/** Lists the volumes of a container as its user sees them, whichever release has stored it. */
export function listAllMounts(container: Container, stored: StoredOptions = {}): SandboxMount[] {
  const { mounts, deferred } = readReleasedMounts(container, stored) ?? {
    mounts: container.mounts ?? container.volumes ?? [],
    deferred: container.deferred_mounts ?? [],
  };
  // A folder is in both lists while its files are copied.
  return [...mounts, ...deferred.filter(({ path }) => !mounts.some((one) => one.path === path))];
}
