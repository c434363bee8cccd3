/** The idle time after which a sandbox sleeps, as projects, templates and sandboxes set it. */
import { z } from "zod";

/** Longest idle time that can be set: a week. */
const MAX_SLEEP_AFTER_S = 7 * 24 * 3_600;

export const sleepAfterS = z.number().int().min(0).max(MAX_SLEEP_AFTER_S);

/** The setting of a template or a project. It applies to sandboxes that start later. */
export const defaultSleepAfterS = sleepAfterS
  .nullable()
  .describe("default of sleep_after_s for new sandboxes; 0: they never sleep; null: no default");

/** Any template or project. */
export interface SleepSetting {
  readonly sleep_after_s?: number | null | undefined;
}

/** Returns the field of the first object that has the setting. */
export function sleepField(...sources: readonly (SleepSetting | undefined)[]): {
  sleep_after_s?: number;
} {
  const seconds = sources
    .map((source) => source?.sleep_after_s)
    .find((source) => typeof source === "number");
  return seconds === undefined ? {} : { sleep_after_s: seconds };
}
