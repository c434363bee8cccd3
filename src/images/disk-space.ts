import { statfs } from "node:fs/promises";
import { AppError, type ResolvedImage } from "../domain/index.ts";

/**
 * Factor from an image's compressed size to the disk space that a build needs. gzip shrinks
 * operating systems to about a third, so this covers nearly all images and the filesystem's own
 * structures. Only the filesystem is ever on the disk, and its free space is holes.
 */
export const EXPANSION = 4;

/** Estimates the disk space in bytes that a build of the image needs. */
export const neededBytes = (image: Pick<ResolvedImage, "layers">): number =>
  image.layers.reduce((sum, layer) => sum + layer.sizeBytes, 0) * EXPANSION;

/**
 * @param image an image, or the needed bytes
 * @throws AppError disk_space_low with `needed` and `available` bytes. If free space is unknown,
 * the check is skipped.
 */
export async function assertDiskSpace(
  dir: string,
  image: Pick<ResolvedImage, "layers"> | number,
): Promise<void> {
  const needed = typeof image === "number" ? image : neededBytes(image);
  let available: number;
  try {
    const stats = await statfs(dir);
    available = stats.bavail * stats.bsize;
  } catch {
    return;
  }
  if (available >= needed) return;
  throw new AppError(
    "disk_space_low",
    `about ${needed} bytes are needed in ${dir}, ${available} are free`,
    { meta: { needed, available } },
  );
}
