/** Volumes with `mounts`, for the tests of a driver. */
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { volumeDisk } from "../../../src/runtime/disk/volume-images.ts";
import type { DriverSandbox, DriverVolume } from "../../../src/domain/index.ts";
import { type Guests, shell } from "./guests.ts";

export const VOLUME_BYTES = 16 * 1_048_576;

/**
 * Creates the volume unless it exists.
 * @param places paths, each with `:ro` or `:fill` if wanted; the first path is writable
 */
export async function prepareVolume(
  on: Guests,
  name: string,
  ...places: string[]
): Promise<DriverVolume> {
  mkdirSync(join(on.dataDir, "volumes"), { recursive: true });
  const path = join(on.dataDir, "volumes", `${name}.ext4`);
  if (!existsSync(volumeDisk(path).dir)) await on.images.make(path, VOLUME_BYTES);
  const mounts = places.map((place) => ({
    path: place.split(":")[0]!,
    readOnly: place.includes(":ro"),
    fill: place.includes(":fill"),
  }));
  return { name, path, mountPath: mounts[0]!.path, readOnly: false, mounts };
}

export async function stopSandbox({ driver }: Guests, { sandboxId, pid }: DriverSandbox) {
  await shell(driver, sandboxId, "sync");
  process.kill(pid!, "SIGKILL");
  await expect.poll(() => driver.ended()).toContainEqual(expect.objectContaining({ sandboxId }));
}
