/** Reads and shows the idle time after which sandboxes sleep. */
import { durationText } from "../../domain/core.ts";
import { orWord, wholeSeconds } from "./quantities.ts";

/** Accepts a duration, or `never`. */
export const sleepTime = orWord(wholeSeconds, "never", 0);

/** For a template or a project, which may also have no setting. */
export const defaultSleepTime = orWord(sleepTime, "none", "none");

/** The line of a detail view. None without the setting. */
export const sleepLines = ({
  sleep_after_s: seconds,
}: {
  readonly sleep_after_s?: number | undefined;
}): (readonly [string, string])[] =>
  seconds === undefined ? [] : [["sleep_after", seconds === 0 ? "never" : durationText(seconds)]];
