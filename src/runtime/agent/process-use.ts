/** Reads what the processes of a guest use. Busybox's `ps` rounds these numbers, or lacks them. */
import type { ProcessRow } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { startCommand } from "./guest-commands.ts";

/** Keeps a command within one frame. */
const FILES_PER_COMMAND = 2_000;
const MAX_BYTES = 4 * 1_048_576;
const TICK_MS = 10;
const PAGE_BYTES = 4_096;
const PTS_MAJOR = 136;
/** The numbers of the fields of /proc/PID/stat, as in proc(5). */
const FIELD = {
  parent: 4,
  terminal: 7,
  user: 14,
  system: 15,
  start: 22,
  virtual: 23,
  resident: 24,
};

type ProcessUse = NonNullable<ProcessRow["use"]>;

/** @param text /proc/uptime, and then a line for each process */
function* parseUse(text: string): Generator<[number, ProcessUse]> {
  const uptimeMs = Number(/^(\d{1,12}\.\d+) /m.exec(text)?.[1] ?? 0) * 1_000;
  for (const [, pid, name = "", state = "", rest = ""] of text.matchAll(
    /^(\d+) \((.{0,64})\) (\w) ([-\d ]+)$/gm,
  )) {
    const fields = rest.split(" ").map((field) => (/^\d{1,16}$/.test(field) ? Number(field) : 0));
    const read = (field: keyof typeof FIELD) => fields[FIELD[field] - FIELD.parent] ?? 0;
    const device = read("terminal");
    const minor = (device & 0xff) | ((device >>> 20) << 8);
    yield [
      Number(pid),
      {
        name,
        state,
        terminal: ((device >> 8) & 0xfff) === PTS_MAJOR ? `pts/${minor}` : undefined,
        cpu_ms: (read("user") + read("system")) * TICK_MS,
        elapsed_ms: Math.max(0, Math.round(uptimeMs - read("start") * TICK_MS)),
        virtual_bytes: read("virtual"),
        resident_bytes: read("resident") * PAGE_BYTES,
      },
    ];
  }
}

/** A process that has ended meanwhile gets no `use`. */
export async function withProcessUse(
  connection: AgentConnection,
  rows: readonly ProcessRow[],
): Promise<ProcessRow[]> {
  const uses = new Map<number, ProcessUse>();
  for (let at = 0; at < rows.length; at += FILES_PER_COMMAND) {
    const files = rows.slice(at, at + FILES_PER_COMMAND).map(({ pid }) => `/proc/${pid}/stat`);
    const { stream } = await startCommand(
      connection,
      { argv: ["cat", "/proc/uptime", ...files], env: [], user: "", workingDir: "/" },
      { tool: true, inContainer: true },
    );
    const { bytes } = await stream.collect(MAX_BYTES);
    for (const [pid, use] of parseUse(bytes.toString())) uses.set(pid, use);
  }
  return rows.map((row) => ({ ...row, use: uses.get(row.pid) }));
}
