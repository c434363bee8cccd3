/** Schemas of fields that many records and requests share. */
import { z } from "zod";

export const text = z.string().max(4_096);
export const shortText = z.string().max(256);
export const stringMap = z.record(shortText, text);
export const unixSeconds = z.number().int().nonnegative();
export const rfc3339 = z.string();
