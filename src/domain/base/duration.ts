/** Durations as people write them: `90s`, `1h30m`, `1.5H`, `500ms`, `1w`, `2 hours`. */
const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const YEAR = 365 * DAY;

const SPELLINGS: readonly (readonly [RegExp, number])[] = [
  [/^(?:ms|msecs?|milliseconds?)$/i, 1],
  [/^(?:s|secs?|seconds?)$/i, SECOND],
  // `M` alone is refused, because it often means months.
  [/^m$/, MINUTE],
  [/^(?:mins?|minutes?)$/i, MINUTE],
  [/^(?:h|hrs?|hours?)$/i, HOUR],
  [/^(?:d|days?)$/i, DAY],
  [/^(?:w|wks?|weeks?)$/i, 7 * DAY],
  [/^(?:y|yrs?|years?)$/i, YEAR],
];
const PART = String.raw`(\d+(?:\.\d+)?)\s*([A-Za-z]+)`;
const WHOLE = new RegExp(`^(?:${PART}\\s*)+$`);

/** Longer durations are mistakes, and no calendar date could show their end. */
const MAX_DURATION_MS = 10 * YEAR;

const unitMs = (unit: string): number =>
  SPELLINGS.find(([spelling]) => spelling.test(unit))?.[1] ?? Number.NaN;

/**
 * Converts a duration to milliseconds. Zero needs no unit.
 * @param bareMs milliseconds of a number without a unit; without it, such a number is not taken
 * @param maxMs longest duration that is taken: ten years by default
 * @returns undefined for other text
 */
export function parseDurationMs(
  text: string,
  bareMs?: number,
  maxMs = MAX_DURATION_MS,
): number | undefined {
  const given = text.trim();
  const isBare = /^\d+(?:\.\d+)?$/.test(given);
  if (isBare && Number(given) === 0) return 0;
  if (isBare ? bareMs === undefined : !WHOLE.test(given)) return undefined;
  const parts = isBare ? [] : [...given.matchAll(new RegExp(PART, "g"))];
  const ms = isBare
    ? Number(given) * (bareMs ?? 1)
    : parts.reduce((sum, [, amount, unit]) => sum + Number(amount) * unitMs(unit ?? ""), 0);
  return ms <= maxMs ? Math.round(ms) : undefined;
}

/**
 * Says why `parseDurationMs` has refused a text.
 * @param expected the reason for a text that is no duration at all
 */
export function durationProblem(text: string, expected: string, bareMs?: number): string {
  const isTooLong = (parseDurationMs(text, bareMs, Infinity) ?? 0) > MAX_DURATION_MS;
  return isTooLong ? `must be at most ten years (${MAX_DURATION_MS / DAY}d)` : expected;
}

/** Writes whole seconds as `parseDurationMs` reads them, such as `1h30m`. */
export function durationText(seconds: number): string {
  let left = Math.round(seconds) * 1_000;
  const parts = ["d", "h", "m", "s"].map((unit) => {
    const size = unitMs(unit);
    const count = Math.floor(left / size);
    left -= count * size;
    return count === 0 ? "" : `${count}${unit}`;
  });
  return parts.join("") || "0s";
}
