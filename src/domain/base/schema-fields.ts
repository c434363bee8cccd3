/** Schemas of fields that many records and requests share. */
import { z } from "zod";

export const textSchema = z.string().max(4_096);
export const shortTextSchema = z.string().max(256);
export const stringMapSchema = z.record(shortTextSchema, textSchema);
export const unixSecondsSchema = z.number().int().nonnegative();
export const timestampSchema = z.string();
