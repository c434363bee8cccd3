/** Lists the packages in an ext4 file, on the caller's thread. */
import { closeSync, openSync, readSync } from "node:fs";
import type { PackageList } from "../../../domain/core.ts";
import { Ext4Reader } from "../ext4/reader.ts";
import { LAYER_LIMITS } from "../../../formats/tar/limits.ts";
import { readPackages } from "./read-packages.ts";

/** @throws Error if the filesystem can't be read */
export async function readFilePackages(path: string): Promise<PackageList> {
  const descriptor = openSync(path, "r");
  try {
    const tree = new Ext4Reader((position, length) => {
      const bytes = Buffer.allocUnsafe(length);
      return bytes.subarray(0, readSync(descriptor, bytes, 0, length, position));
    });
    return await readPackages(tree, LAYER_LIMITS, { find: () => undefined });
  } finally {
    closeSync(descriptor);
  }
}
