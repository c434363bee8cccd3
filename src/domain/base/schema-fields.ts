/** Schemas of fields that many records and requests share. */
import { z } from "zod";
import { PLATFORM_DETAIL, parseArchitecture } from "./architectures.ts";

export const textSchema = z.string().max(4_096);
export const shortTextSchema = z.string().max(256);
export const stringMapSchema = z.record(shortTextSchema, textSchema);
export const unixSecondsSchema = z.number().int().nonnegative();
export const timestampSchema = z.string();

// The ranges of the rates in a sandbox's limits and in a project's ceilings.
const rate = (min: number, max: number) => z.number().int().min(min).max(max);

export const diskRateSchema = rate(65_536, 2 ** 40);
export const diskIopsSchema = rate(10, 10_000_000);
export const networkRateSchema = rate(16_384, 2 ** 40);

/** The field `platform` of requests. */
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
