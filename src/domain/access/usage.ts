/** Usage: what each project has consumed, counted by the hour and summed up by period. */
import { z } from "zod";
import { USAGE_COUNTERS } from "./usage-csv.ts";

export const HOUR_MS = 3_600_000;
export const USAGE_PERIODS = ["total", "month", "day", "hour"] as const;
export type UsagePeriod = (typeof USAGE_PERIODS)[number];

const counter = (description: string) => z.number().nonnegative().describe(description);

export const usageCountersSchema = z.object({
  sandbox_seconds: counter("time that the project's sandboxes have run or slept"),
  cpu_seconds: counter("time that sandboxes were awake, multiplied by each sandbox's processors"),
  memory_mib_seconds: counter(
    "time that sandboxes were awake, multiplied by each sandbox's memory size",
  ),
  disk_mib_seconds: counter(
    "disk space that counts for max_disk_bytes, multiplied by how long it was kept",
  ),
  network_in_bytes: counter("bytes that the project's sandboxes received over their network"),
  network_out_bytes: counter("bytes that the project's sandboxes sent over their network"),
  api_in_bytes: counter(
    "bytes sent to the project's sandboxes through the daemon: commands, files and ports",
  ),
  api_out_bytes: counter("bytes received from the project's sandboxes through the daemon"),
});
export type UsageCounters = Readonly<z.infer<typeof usageCountersSchema>>;

export const usageRowSchema = z.object({
  project: z.string().describe("blank for usage that belongs to no project"),
  period_start: z.string(),
  ...usageCountersSchema.shape,
});
export type UsageRow = z.infer<typeof usageRowSchema>;

export const usageReportSchema = z.object({
  since: z.string().describe("the requested time, rounded down to a whole hour"),
  until: z.string().describe("the requested time, rounded up to a whole hour"),
  period: z.enum(USAGE_PERIODS),
  items: z
    .array(usageRowSchema)
    .describe("ordered by period, then by project; rows without any usage are left out"),
  unanswered: z
    .array(z.object({ node_id: z.string(), reason: z.string() }))
    .describe("nodes whose usage is missing, or only known from another node's copy"),
});
export type UsageReport = z.infer<typeof usageReportSchema>;

export interface UsageRequest {
  readonly project?: string;
  /** RFC 3339, like `until`. Default: the start of the month. */
  readonly since?: string;
  readonly until?: string;
  readonly period?: UsagePeriod;
}

type Counters = Partial<UsageCounters> | undefined;

export const combineCounters = (
  a: Counters,
  b: Counters,
  combine: (a: number, b: number) => number,
): UsageCounters =>
  Object.fromEntries(
    USAGE_COUNTERS.map((name) => [name, combine(a?.[name] ?? 0, b?.[name] ?? 0)]),
  ) as UsageCounters;

export const addCounters = (a: Counters, b: Counters): UsageCounters =>
  combineCounters(a, b, (x, y) => x + y);

/** The start of the hour in RFC 3339. These texts sort by time. */
export const hourStart = (ms: number): string =>
  new Date(Math.floor(ms / HOUR_MS) * HOUR_MS).toISOString();

/** Periods begin in UTC. The only period of `total` begins at `since`. */
export function periodStart(hour: string, period: UsagePeriod, since: string): string {
  if (period === "total") return since;
  if (period === "hour") return hour;
  return `${period === "day" ? hour.slice(0, 10) : `${hour.slice(0, 7)}-01`}T00:00:00.000Z`;
}

/** Divides a span of time among the hours that it touches. */
export function* splitByHour(
  fromMs: number,
  toMs: number,
): Generator<{ hour: string; seconds: number }> {
  for (let at = fromMs; at < toMs;) {
    const end = Math.min(toMs, (Math.floor(at / HOUR_MS) + 1) * HOUR_MS);
    yield { hour: hourStart(at), seconds: (end - at) / 1_000 };
    at = end;
  }
}
