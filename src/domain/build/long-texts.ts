/**
 * Reads builds that 0.3.0 has stored with texts over 64 KiB. Their steps are in `image_digests`,
 * and `stages` has a placeholder.
 */

/** Has blanks, so it is no image. */
const KEY = "steps with long texts";

type Stored = Record<string, unknown>;

/** The result is not validated. */
export function unpackLongTexts(stored: Stored): Stored {
  const { [KEY]: packed, ...image_digests } = (stored["image_digests"] ?? {}) as Stored;
  if (typeof packed !== "string") return stored;
  return { ...stored, image_digests, ...(JSON.parse(packed) as Stored) };
}
