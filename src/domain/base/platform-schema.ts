/** The field `platform` of requests. */
import { z } from "zod";
import { PLATFORM_DETAIL, parseArchitecture } from "./architectures.ts";

export const platformSchema = z
  .string()
  .max(32)
  .refine((text) => parseArchitecture(text) !== undefined, PLATFORM_DETAIL)
  .optional();

/** Returns the architecture that a checked request has chosen. */
export const readPlatform = ({
  platform,
}: {
  readonly platform?: string | undefined;
}): string | undefined => (platform === undefined ? undefined : parseArchitecture(platform));
