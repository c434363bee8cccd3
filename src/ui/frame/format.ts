/** Formats numbers, sizes and times for people. Pure: `now` is always a parameter. */
import prettyBytes from "pretty-bytes";

/** Formats stored sizes in powers of 1024, with three significant digits. */
export const formatSize = (bytes: number): string =>
  Number.isFinite(bytes) && bytes >= 0 ? prettyBytes(Math.round(bytes), { binary: true }) : "–";

/** Formats transfer rates in powers of 1000, as whole numbers from 10 upwards. */
export function formatRate(bytesPerSecond: number): string {
  if (!Number.isFinite(bytesPerSecond) || bytesPerSecond <= 0) return "";
  const [number = "0", unit = "B"] = prettyBytes(Math.round(bytesPerSecond)).split(" ");
  const value = Number(number);
  return `${value >= 10 ? Math.round(value) : Number(value.toFixed(1))} ${unit}/s`;
}

/** `0.4 s`, `12 s`, `3 min 04 s`, `2 h 05 min`, `3 d 4 h`. */
export function formatDuration(ms: number): string {
  if (!Number.isFinite(ms) || ms < 0) return "–";
  if (ms < 1_000) return ms < 95 ? `${Math.round(ms)} ms` : `${(ms / 1_000).toFixed(1)} s`;
  if (ms < 9_950) return `${(ms / 1_000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 60) return `${seconds} s`;
  const two = (value: number): string => String(value).padStart(2, "0");
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min ${two(seconds % 60)} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 1_440) return `${Math.floor(minutes / 60)} h ${two(minutes % 60)} min`;
  return `${Math.floor(minutes / 1_440)} d ${Math.floor((minutes % 1_440) / 60)} h`;
}

/** Formats a remaining time, rounded because it is an estimate. */
export function roughDuration(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1_000));
  if (seconds < 10) return `${seconds} s`;
  if (seconds < 90) return `${Math.round(seconds / 5) * 5} s`;
  if (seconds < 5_400) return `${Math.round(seconds / 60)} min`;
  return `${Math.round(seconds / 3_600)} h`;
}

/** Milliseconds since the epoch, or undefined if the text is not a time. */
export function parseTime(text: string | undefined): number | undefined {
  const at = Date.parse(text ?? "");
  return Number.isNaN(at) ? undefined : at;
}

const UNITS = [
  [86_400, "days"],
  [3_600, "h"],
  [60, "min"],
  [1, "s"],
] as const;

/** `just now`, `12 s ago`, `5 h ago`, `in 2 days`. The page's script uses the same words. */
export function relativeTime(now: number, at: number): string {
  const seconds = Math.floor(Math.abs(now - at) / 1_000);
  if (seconds < 3) return "just now";
  const [size, unit] = UNITS.find(([size]) => seconds >= size) ?? UNITS[3];
  const text = `${Math.floor(seconds / size)} ${unit}`.replace(/^1 days/, "1 day");
  return at > now ? `in ${text}` : `${text} ago`;
}

/** `2026-11-20 22:51:13 UTC`. */
export const absoluteTime = (at: number): string =>
  `${new Date(at).toISOString().slice(0, 19).replace("T", " ")} UTC`;

/** `22:51:13.042`, for log lines. */
export const clockTime = (at: number): string => new Date(at).toISOString().slice(11, 23);

/** `1 node`, `3 nodes`. */
export const count = (number: number, singular: string, many = `${singular}s`): string =>
  `${number} ${number === 1 ? singular : many}`;

/** Shortens a digest to its algorithm and `keep` characters. */
export function shortDigest(digest: string, keep = 12): string {
  const [algorithm, hex] = digest.split(":");
  if (hex === undefined) return digest;
  return hex.length > keep ? `${algorithm ?? ""}:${hex.slice(0, keep)}…` : digest;
}

/** Shortens a job's id, which begins with `op-` or is a UUID, to its distinguishing prefix. */
export const shortJob = (id: string): string => id.slice(0, id.startsWith("op-") ? 11 : 8);

const LISTED = 12;

/** Returns the first dozen names and the number of the others. */
export function shortList(names: readonly string[]): string {
  const more = names.length - LISTED;
  return names.slice(0, LISTED).join(", ") + (more > 0 ? ` and ${more} more` : "");
}
