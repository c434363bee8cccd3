/**
 * Stores builds with texts that are too long for release 0.2.0, which must be able to read every
 * job. Their steps go into `image_digests`, the only field in which that release takes any text. In
 * their place it finds a step that fails.
 */
import type { BuildTemplateRequest } from "./build-steps.ts";

const MAX_SHORT_TEXT = 65_536;
/** Has blanks, so it is no image. */
const KEY = "steps with long texts";
const PLACEHOLDER = [
  { image: "scratch", steps: [{ type: "run", words: ["/a step is too long for release 0.2.0"] }] },
];

type Stored = Record<string, unknown>;

function hasLongText(value: unknown): boolean {
  if (typeof value === "string") return value.length > MAX_SHORT_TEXT;
  return typeof value === "object" && value !== null && Object.values(value).some(hasLongText);
}

export function packLongTexts(build: BuildTemplateRequest): Stored {
  const { stages, start, ...rest } = build;
  if (!hasLongText([stages, start])) return build;
  const image_digests = { ...rest.image_digests, [KEY]: JSON.stringify({ stages, start }) };
  return { ...rest, stages: PLACEHOLDER, image_digests };
}

/** Undoes `packLongTexts`. The result is not validated. */
export function unpackLongTexts(stored: Stored): Stored {
  const { [KEY]: packed, ...image_digests } = (stored["image_digests"] ?? {}) as Stored;
  if (typeof packed !== "string") return stored;
  return { ...stored, image_digests, ...(JSON.parse(packed) as Stored) };
}
