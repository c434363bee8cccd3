/** The ranges of the rates in a sandbox's limits and in a project's ceilings. */
import { z } from "zod";

const rate = (min: number, max: number) => z.number().int().min(min).max(max);

export const diskRateSchema = rate(65_536, 2 ** 40);
export const diskIopsSchema = rate(10, 10_000_000);
export const networkRateSchema = rate(16_384, 2 ** 40);
