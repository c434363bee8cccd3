/** CubeAPI allows more names for volumes than the cluster does. */
import { createHash } from "node:crypto";
import { plainNameSchema } from "../../../domain/index.ts";

export const CUBE_VOLUME_NAME = /^[\w-]{1,128}$/;

const PREFIX_LENGTH = 46;
const HASH_LENGTH = 16;

/**
 * Returns the cluster's name of a volume, which is also its id. A name such as `My_Data` always
 * gives the same one, `my-data-HASH`, so clients can use either.
 * Any other text is returned as it is.
 */
export function toVolumeName(name: string): string {
  if (plainNameSchema.safeParse(name).success || !CUBE_VOLUME_NAME.test(name)) return name;
  const prefix = name.toLowerCase().replaceAll("_", "-").slice(0, PREFIX_LENGTH);
  const hash = createHash("sha256").update(name).digest("hex").slice(0, HASH_LENGTH);
  return `${prefix}-${hash}`.replace(/^-+/, "");
}
