/**
 * Sizes and durations as people type them. A field's option and its input on the page use the same
 * entry, so a bare number has the same unit in both.
 */
import { durationProblem, parseDurationMs } from "../base/duration.ts";
import { parseSizeBytes } from "./artifact.ts";

const MIB = 1024 ** 2;

export interface Quantity {
  /** Returns undefined if the text is not such a quantity. */
  readonly read: (text: string) => number | undefined;
  /** Says why the text was refused. */
  readonly expected: (text: string) => string;
}

const seconds = (round: (seconds: number) => number): Quantity => ({
  read(text) {
    const ms = parseDurationMs(text, 1_000);
    return ms === undefined ? undefined : round(ms / 1_000);
  },
  expected: (text) =>
    durationProblem(text, "must be seconds, or a duration such as 90s, 5m or 1h30m", 1_000),
});

/** A quota of 0 allows nothing. */
const orZero = ({ read, expected }: Quantity): Quantity => ({
  read: (text) => (/^0+$/.test(text) ? 0 : read(text)),
  expected,
});

const mebibytes: Quantity = {
  read: (text) => Math.floor((parseSizeBytes(text, MIB) ?? 0) / MIB) || undefined,
  expected: () => "must be MiB, or a size of at least 1 MiB such as 512m or 2g",
};

export const QUANTITIES = {
  exactSeconds: seconds((exact) => exact),
  /** Rounds up, because a short time must not become 0. */
  seconds: seconds(Math.ceil),
  mebibytes,
  memoryQuota: orZero(mebibytes),
  /** In bytes. A bare number is MiB. */
  diskQuota: orZero({
    read: (text) => parseSizeBytes(text, MIB),
    expected: () => "must be MiB, a size such as 512m or 20g",
  }),
  /** In bytes. A bare number is GiB. */
  volumeSize: {
    read: (text) => parseSizeBytes(text),
    expected: () => "must be a size such as 512MiB or 10GiB",
  },
  /** Accepts `10m` and `10MiB/s`. A bare number is bytes. */
  bytesPerSecond: {
    read: (text) => parseSizeBytes(text.replace(/\/s$/, ""), 1),
    expected: () => "must be bytes in a second, such as 500k or 20MiB",
  },
} as const satisfies Record<string, Quantity>;

/** Writes a size in the largest unit that needs no fraction, so that it is read as the same number. */
export function exactSize(bytes: number): string {
  const units = ["B", "Ki", "Mi", "Gi", "Ti"];
  const power = units.findLastIndex((_unit, power) => bytes % 1024 ** power === 0);
  return bytes === 0 ? "0" : `${bytes / 1024 ** power}${units[power] ?? ""}`;
}
