/** The recent use of processors, memory and disk, by a node, a project or a sandbox. */
import { z } from "zod";

export const HISTORY_RANGES = ["hour", "day"] as const;
export type HistoryRange = (typeof HISTORY_RANGES)[number];

/** Length of each range, and the time that one of its points covers. */
export const HISTORY_SPANS: Readonly<Record<HistoryRange, { spanS: number; stepS: number }>> = {
  hour: { spanS: 3_600, stepS: 30 },
  day: { spanS: 86_400, stepS: 600 },
};

const amount = (description: string) => z.number().nonnegative().nullable().describe(description);

/** null: not measured. */
export const resourceUseSchema = z.object({
  sandboxes: amount("running sandboxes"),
  cpus_used: amount("busy processors"),
  cpus_total: amount("processors of the hosts, or of the sandboxes"),
  memory_used_bytes: amount("on the hosts; memory that sandboxes share is divided among them"),
  memory_total_bytes: amount("memory of the hosts, or sizes of the sandboxes"),
  disk_used_bytes: amount(
    "space used on the hosts' data disks, or by the running sandboxes' own files",
  ),
  disk_total_bytes: amount("size of the hosts' data disks; null for projects and sandboxes"),
});
export type ResourceUse = Readonly<z.infer<typeof resourceUseSchema>>;
export const USE_FIELDS = resourceUseSchema.keyof().options;
export type UseField = keyof ResourceUse;

export const toUse = (read: (field: UseField, index: number) => number | null): ResourceUse =>
  Object.fromEntries(USE_FIELDS.map((field, index) => [field, read(field, index)])) as ResourceUse;

export const historyPointSchema = resourceUseSchema.extend({
  at: z.number().int().describe("start of the point's interval, in seconds since the epoch"),
});
export type HistoryPoint = ResourceUse & { readonly at: number };

const unanswered = z
  .array(z.object({ node_id: z.string(), reason: z.string() }))
  .describe("nodes that are left out, because they did not respond");

export const historySchema = z.object({
  since: z.number().int().describe("start of the range, in seconds since the epoch"),
  until: z.number().int().describe("end of the range, which is the start of the current point"),
  step_s: z.number().int().describe("time that each point covers"),
  points: z
    .array(historyPointSchema)
    .describe("oldest first; an interval without a measurement has no point"),
  unanswered,
});
export type History = z.infer<typeof historySchema>;

export const nodeUseListSchema = z.object({
  items: z.array(resourceUseSchema.extend({ node_id: z.string() })),
  unanswered,
});
export type NodeUseList = z.infer<typeof nodeUseListSchema>;

export const stepStart = (seconds: number, stepS: number): number =>
  Math.floor(seconds / stepS) * stepS;

type Combine = (values: readonly number[]) => number;
export const total: Combine = (values) => values.reduce((sum, value) => sum + value, 0);
export const mean: Combine = (values) => total(values) / values.length;

/** Combines each field over the readings that have a value for it. */
export const combineUse = (all: readonly ResourceUse[], combine: Combine): ResourceUse =>
  toUse((field) => {
    const values = all.flatMap((use) => use[field] ?? []);
    if (values.length === 0) return null;
    const scale = field.endsWith("_bytes") ? 1 : 1_000;
    return Math.round(combine(values) * scale) / scale;
  });

/** Returns one point for each step that has any, oldest first. */
export function combinePoints(
  points: readonly HistoryPoint[],
  stepS: number,
  combine: Combine,
): HistoryPoint[] {
  const steps = new Map<number, HistoryPoint[]>();
  for (const point of points) {
    const at = stepStart(point.at, stepS);
    const group = steps.get(at) ?? [];
    group.push(point);
    steps.set(at, group);
  }
  return [...steps]
    .sort(([a], [b]) => a - b)
    .map(([at, group]) => ({ at, ...combineUse(group, combine) }));
}

/**
 * Repeats the previous point where a single one is missing. Timers drift and clocks differ, and a
 * sum over nodes would show such a gap as a drop.
 */
export const bridgeGaps = (
  points: readonly HistoryPoint[],
  stepS: number,
  until: number,
): HistoryPoint[] =>
  points.flatMap((point, index) => {
    const next = points[index + 1]?.at ?? until + stepS;
    return next - point.at === 2 * stepS ? [point, { ...point, at: point.at + stepS }] : [point];
  });
