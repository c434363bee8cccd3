import type { Clock } from "./effects.ts";

/** Returns the current time as records have it: RFC 3339 in UTC, with milliseconds. */
export const timestampNow = (clock: Pick<Clock, "now">): string =>
  new Date(clock.now()).toISOString();
