/**
 * Names the temporary images beside a volume, and removes those whose thread has ended. They link
 * the volume's layers, which would otherwise keep their space until the daemon's next start.
 */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { noneIfMissing } from "../../domain/index.ts";
import type { LayeredDisks } from "./layered-disks.ts";

/** A volume's own files never match, because only "layers" follows the suffix of their image. */
const SCRATCH_NAME = /\.ext4\.(?<owner>[0-9a-f]{8})-[0-9a-f]{10}(?:\.|$)/;

/** Each thread has its own `LayeredDisks`. */
const owners = new WeakMap<LayeredDisks, string>();
const toKey = (owner: string): string => `scratch ${owner}`;

function ensureOwner(disks: LayeredDisks): string {
  const known = owners.get(disks);
  if (known !== undefined) return known;
  const owner = disks.newId().slice(0, 8);
  // The use is never released, so it ends only with this thread.
  disks.deps.locks.use(toKey(owner));
  owners.set(disks, owner);
  return owner;
}

/** Returns a new path beside the image at `path`. The caller removes what it creates there. */
export const scratchImage = (disks: LayeredDisks, path: string): string =>
  `${path}.${ensureOwner(disks)}-${disks.newId().slice(0, 10)}`;

export async function removeAbandonedImages(disks: LayeredDisks, dir: string): Promise<void> {
  const { locks, content } = disks.deps;
  for (const name of (await readdir(dir).catch(noneIfMissing)) ?? []) {
    const owner = SCRATCH_NAME.exec(name)?.groups?.["owner"];
    if (owner === undefined || (await locks.isUsed(toKey(owner)))) continue;
    await rm(join(dir, name), { recursive: true, force: true });
    content.noteRelease();
  }
}
