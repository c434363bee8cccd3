/** Turns a history into the graphs of a page. Pure. */
import type { History, HistoryRange, UseField } from "../../domain/index.ts";
import { formatSize } from "../frame/format.ts";

/** Whose graphs these are. Without any field: the cluster's. */
export interface GraphSubject {
  readonly node?: string | undefined;
  readonly project?: string | undefined;
  readonly sandbox?: string | undefined;
}

export function graphsPath(subject: GraphSubject, range: HistoryRange): string {
  const given = Object.entries<string | undefined>({ ...subject, range }).filter(
    (entry): entry is [string, string] => entry[1] !== undefined,
  );
  return `/ui/graphs?${new URLSearchParams(given).toString()}`;
}

/** What the page's script draws. */
interface Plot {
  readonly since: number;
  readonly until: number;
  /** Points that are further apart are not connected. */
  readonly maxGap: number;
  /** Values of the vertical axis with their labels, ascending. */
  readonly ticks: readonly (readonly [number, string])[];
  readonly points: readonly (readonly [at: number, value: number, label: string])[];
}

export interface Graph {
  readonly title: string;
  /** The last value. */
  readonly value: string;
  readonly peak: string;
  readonly plot: Plot;
}

export const formatAmount = (value: number): string =>
  String(Number(value.toFixed(value >= 100 ? 0 : value >= 10 ? 1 : 2)));

interface Measure {
  readonly title: string;
  readonly used: UseField;
  readonly total?: UseField;
  readonly format: (value: number) => string;
  /** The axis reaches at least this value, and powers of two times this value. */
  readonly minTop: number;
}

const BYTES = { format: formatSize, minTop: 2 ** 20 };
const MEASURES: readonly Measure[] = [
  { title: "Running sandboxes", used: "sandboxes", format: formatAmount, minTop: 2 },
  {
    title: "Busy processors",
    used: "cpus_used",
    total: "cpus_total",
    format: formatAmount,
    minTop: 0.5,
  },
  { title: "Memory", used: "memory_used_bytes", total: "memory_total_bytes", ...BYTES },
  { title: "Disk", used: "disk_used_bytes", total: "disk_total_bytes", ...BYTES },
];

/** A sandbox on a full node is measured less often than in each step. */
function maxGap({ points, step_s }: History): number {
  const gaps = points.slice(1).map(({ at }, index) => at - (points[index]?.at ?? at));
  const usual = gaps.sort((a, b) => a - b)[Math.floor((gaps.length - 1) / 2)] ?? step_s;
  return 2 * usual;
}

function toGraph(history: History, measure: Measure, isOfHosts: boolean): Graph {
  const { title, used, total, format, minTop } = measure;
  const points = history.points.flatMap((point) => {
    const [value, capacity] = [point[used], total === undefined ? null : point[total]];
    if (value === null) return [];
    const label = capacity ? `${format(value)} of ${format(capacity)}` : format(value);
    return [{ at: point.at, value, capacity: capacity ?? 0, label }];
  });
  const peak = Math.max(0, ...points.map(({ value }) => value));
  // The axis of hosts ends at their capacity, so that the free part can be seen.
  const capacity = isOfHosts ? Math.max(0, ...points.map((point) => point.capacity)) : 0;
  const top =
    capacity > 0 ? capacity : minTop * 2 ** Math.ceil(Math.log2(Math.max(1, peak / minTop)));
  return {
    title,
    value: points.at(-1)?.label ?? "not measured yet",
    peak: points.length === 0 ? "" : `peak ${format(peak)}`,
    plot: {
      since: history.since,
      until: history.until,
      maxGap: maxGap(history),
      ticks: [0, top / 2, top].map((value) => [value, value === 0 ? "0" : format(value)]),
      points: points.map(({ at, value, label }) => [at, value, label]),
    },
  };
}

export const toGraphs = (history: History, { project, sandbox }: GraphSubject): Graph[] =>
  MEASURES.filter(({ used }) => sandbox === undefined || used !== "sandboxes").map((measure) =>
    toGraph(history, measure, (project ?? sandbox) === undefined),
  );
