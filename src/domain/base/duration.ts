/** Durations as people write them: `90s`, `5m`, `1h30m`, `1.5h`, `500ms`, `7d`. */
const UNITS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  sec: 1_000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};
const PART = String.raw`(\d+(?:\.\d+)?)\s*(ms|sec|s|min|m|h|d)`;
const WHOLE = new RegExp(`^(?:${PART}\\s*)+$`);

/** Longer durations are mistakes, and no calendar date could show their end. */
const MAX_DURATION_MS = 10 * 365 * 86_400_000;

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
    : parts.reduce((sum, [, amount, unit]) => sum + Number(amount) * (UNITS[unit ?? ""] ?? 1), 0);
  return ms <= maxMs ? Math.round(ms) : undefined;
}

/** Writes whole seconds as `parseDurationMs` reads them, such as `1h30m`. */
export function durationText(seconds: number): string {
  let left = Math.round(seconds) * 1_000;
  const parts = ["d", "h", "m", "s"].map((unit) => {
    const size = UNITS[unit] ?? 1;
    const count = Math.floor(left / size);
    left -= count * size;
    return count === 0 ? "" : `${count}${unit}`;
  });
  return parts.join("") || "0s";
}
