/** Estimates from their parts how much space images share. */

export interface Part {
  readonly key: string;
  readonly bytes: number;
}

export interface PartedImage {
  /** The size of its files. */
  readonly bytes: number;
  /** Images that have a part with the same key share its bytes. */
  readonly parts: readonly Part[];
}

/** An artifact without parts shares its bytes only with artifacts of the same digest. */
export const toPartedImage = (artifact: {
  readonly digest: string;
  readonly data_bytes: number;
  readonly parts?: PartedImage["parts"] | undefined;
}): PartedImage => ({
  bytes: artifact.data_bytes,
  parts: artifact.parts ?? [{ key: artifact.digest, bytes: artifact.data_bytes }],
});

const MAX_PARTS = 256;
/** Each build also rewrites some metadata of its parent. */
const MAX_CHANGED_SHARE = 1.25;

/**
 * Adds the changes of a build or commit, whose key is the result's digest. A series of commits may
 * overwrite its own changes again and again. Once these exceed the image, it becomes a single part,
 * so that nobody pays for data that is gone.
 * @param bytes the size of the result
 */
export function addPart(inherited: readonly Part[], own: Part, bytes: number): Part[] {
  const parts = [...inherited, own];
  const changes = parts.slice(1).filter(({ key }) => key.startsWith("sha256:"));
  const changed = changes.reduce((sum, part) => sum + part.bytes, 0);
  const isOutdated = changed > bytes * MAX_CHANGED_SHARE || parts.length > MAX_PARTS;
  return isOutdated ? [{ key: own.key, bytes }] : parts;
}

/** Parts also have metadata and deleted files, so their sum may exceed the image's size. */
export const sumParts = ({ bytes, parts }: PartedImage, counts: (key: string) => boolean): number =>
  Math.min(
    bytes,
    parts.reduce((sum, part) => sum + (counts(part.key) ? part.bytes : 0), 0),
  );

/** Returns what each image shares with the others, and what all of them take together. */
export function measureSharing(images: readonly PartedImage[]) {
  const users = new Map<string, number>();
  for (const { parts } of images) {
    for (const key of new Set(parts.map((part) => part.key)))
      users.set(key, (users.get(key) ?? 0) + 1);
  }
  const counted = new Set<string>();
  let totalBytes = 0;
  const sharedBytes = images.map((image) => {
    const own = sumParts(image, (key) => users.get(key) === 1);
    const isShared = image.parts.some(({ key }) => users.get(key) !== 1);
    const isNew = !image.parts.some(({ key }) => counted.has(key));
    totalBytes += isNew ? image.bytes : sumParts(image, (key) => !counted.has(key));
    for (const { key } of image.parts) counted.add(key);
    return isShared ? image.bytes - own : 0;
  });
  return { sharedBytes, totalBytes };
}
