/** Formats processes for `docker top`. dockerd runs the host's `ps`, which sees no guest's process. */
import type { ProcessRow } from "../../../domain/index.ts";
import { unsupported } from "../options/container-config.ts";

interface Context {
  readonly nowMs: number;
  readonly memoryBytes: number;
}
type Format = (row: ProcessRow, context: Context) => string | number;

const pad = (number: number): string => String(Math.floor(number)).padStart(2, "0");
const toMinutes = (ms: number): string => `${pad((ms / 60_000) % 60)}:${pad((ms / 1_000) % 60)}`;
const toHours = (ms: number): string => `${pad(ms / 3_600_000)}:${toMinutes(ms)}`;
const toPercent = (part: number, whole: number): string =>
  (whole > 0 ? (100 * part) / whole : 0).toFixed(1);

/** A process that has just ended has no use. */
const fromUse =
  (format: (use: NonNullable<ProcessRow["use"]>, context: Context) => string | number): Format =>
  ({ use }, context) =>
    use === undefined ? "-" : format(use, context);

const COLUMNS: readonly (readonly [keywords: string, title: string, format: Format])[] = [
  ["pid", "PID", ({ pid }) => pid],
  ["ppid", "PPID", ({ parent_pid }) => parent_pid],
  ["user", "USER", ({ user }) => user],
  ["args command", "COMMAND", ({ command }) => command],
  ["cmd", "CMD", ({ command }) => command],
  ["comm", "COMMAND", fromUse(({ name }) => name)],
  ["stat", "STAT", fromUse(({ state }) => state)],
  ["s state", "S", fromUse(({ state }) => state)],
  ["tty", "TT", fromUse(({ terminal }) => terminal ?? "?")],
  ["pcpu %cpu", "%CPU", fromUse((use) => toPercent(use.cpu_ms, use.elapsed_ms))],
  [
    "pmem %mem",
    "%MEM",
    fromUse((use, { memoryBytes }) => toPercent(use.resident_bytes, memoryBytes)),
  ],
  ["vsz", "VSZ", fromUse((use) => use.virtual_bytes / 1_024)],
  ["rss", "RSS", fromUse((use) => use.resident_bytes / 1_024)],
  ["time", "TIME", fromUse((use) => toHours(use.cpu_ms))],
  [
    "bsdtime",
    "TIME",
    fromUse(({ cpu_ms: ms }) => `${Math.floor(ms / 60_000)}:${pad((ms / 1_000) % 60)}`),
  ],
  ["etime", "ELAPSED", fromUse((use) => toHours(use.elapsed_ms).replace(/^00:/, ""))],
  [
    "start_time",
    "START",
    fromUse(({ elapsed_ms }, { nowMs }) => {
      const start = new Date(nowMs - elapsed_ms);
      return elapsed_ms < 86_400_000
        ? start.toTimeString().slice(0, 5)
        : start.toDateString().slice(4, 10).replace(" ", "");
    }),
  ],
];

/** Returns the columns in the form of the option -o. All processes are listed in any case. */
function toColumnList(options: string): string {
  const [, flags = "", list] = /^(.*?)(?:o *(.+))?$/s.exec(options.trim() || "-ef") ?? [];
  if (!(list === undefined ? /^[-aAefuwx ]*$/ : /^[-aAewx ]*$/).test(flags))
    throw unsupported(`ps ${options} (use -ef, aux, ax or -o COLUMNS)`);
  if (list !== undefined) return list.replaceAll(/(?<! ) +-o/g, ",");
  if (flags.includes("u")) return "user,pid,pcpu,pmem,vsz,rss,tty=TTY,stat,start_time,bsdtime,args";
  if (flags.includes("x")) return "pid,tty=TTY,stat,bsdtime,args";
  return flags.includes("f") ? "user=UID,pid,ppid,cmd" : "pid,tty=TTY,time,comm=CMD";
}

/** @param options those of `ps` @throws DockerError */
export function toProcessTable(rows: readonly ProcessRow[], options: string, context: Context) {
  const columns = toColumnList(options)
    .split(/[, ]+/)
    .map((text) => {
      const [keyword = "", title] = text.split("=");
      const column = COLUMNS.find(([keywords]) => keywords.split(" ").includes(keyword));
      if (column === undefined) throw unsupported(`the column "${keyword}" of ps`);
      return { title: title ?? column[1], format: column[2] };
    });
  return {
    Titles: columns.map(({ title }) => title),
    Processes: rows.map((row) => columns.map(({ format }) => String(format(row, context)))),
  };
}
