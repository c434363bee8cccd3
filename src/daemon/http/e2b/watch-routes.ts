/** Routes that show what sandboxes use and write, and whether this node is ready. */
import PQueue from "p-queue";
import {
  sandboxStatsSchema,
  type LogPart,
  type SandboxInfo,
  splitLog,
  toLogNotice,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { metricView } from "./metrics-history.ts";
import { notOffered } from "./body.ts";
import { readCount } from "./query.ts";
import { apiVersion, type E2bRoute } from "./route.ts";
import { sandboxFor } from "./sandbox-routes.ts";

const MAX_LINES = 1_000;
const MAX_MEASURED = 100;
const MEASURED_AT_ONCE = 16;
/** The log has what the sandbox's own command writes, without levels. */
const LEVEL = "info";
const LOGGER = "command";

const metrics: E2bRoute = {
  method: "get",
  path: "/sandboxes/{id}/metrics",
  role: "read",
  target: "sandbox",
  ownership: "sandbox",
  async handle(deps, c) {
    const { sandbox_id } = sandboxFor(deps, c);
    const [start = 0, end = Infinity] = [readCount(c, "start"), readCount(c, "end")];
    const points = (await deps.metricsHistory.points(sandbox_id)).map(metricView);
    return json(points.filter(({ timestampUnix: at }) => at >= start && at <= end));
  },
};

/** Has the sandboxes that run and that the caller may see; the others are left out. */
const metricsOfSeveral: E2bRoute = {
  method: "get",
  path: "/sandboxes/metrics",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ sandboxApi }, c) {
    const given = c.req.queries("sandbox_ids")?.flatMap((text) => text.split(",")) ?? [];
    const ids = [...new Set(given.filter((id) => id !== ""))];
    if (ids.length === 0 || ids.length > MAX_MEASURED) {
      throw notOffered("sandbox_ids", `must have 1 to ${MAX_MEASURED} ids`);
    }
    const visitor = { caller: c.get("caller"), from: c.get("from"), signal: c.req.raw.signal };
    const measure = async (id: string) => {
      const response = await sandboxApi.send(id, { ...visitor, path: "/stats" });
      const stats = sandboxStatsSchema.safeParse(await response.json()).data;
      // Only a sandbox with a process has processor time.
      return stats?.cpu_ms === undefined ? [] : [[id, metricView(stats)] as const];
    };
    const queue = new PQueue({ concurrency: MEASURED_AT_ONCE });
    const found = await queue.addAll(ids.map((id) => () => measure(id).catch(() => [])));
    return json({ sandboxes: Object.fromEntries(found.flat()) });
  },
};

export const notReady = (): Response =>
  json({ code: 503, message: "this node is not ready; /readyz?verbose says why" }, 503);

const health: E2bRoute = {
  method: "get",
  path: "/health",
  role: "open",
  target: "local",
  ownership: "none",
  handle: (deps) => (deps.health.ready().ok ? new Response(null, { status: 204 }) : notReady()),
};

interface LogLine {
  readonly at: number;
  readonly text: string;
}

const NEWLINE = 10;

/** Splits the log of a sandbox into lines, each with the time of its end. */
function toLogLines({ status, created_at }: SandboxInfo, log: LogPart): LogLine[] {
  const { position, bytes } = log;
  let at = Date.parse(created_at);
  const segments = splitLog(log, at);
  const notice = toLogNotice(`${position} bytes of earlier output are not shown`).trimEnd();
  const lines: LogLine[] = position > 0 ? [{ at, text: notice }] : [];
  for (let [from, index] = [0, 0]; from < bytes.length;) {
    const found = bytes.indexOf(NEWLINE, from);
    // The rest of an unfinished line is still to come.
    if (found < 0 && status === "RUNNING") break;
    const to = found < 0 ? bytes.length : found;
    while ((segments[index + 1]?.position ?? Infinity) <= position + to) index++;
    // Clients use the time as a cursor, so it never goes back.
    at = Math.max(at, segments[index]?.atMs ?? at);
    lines.push({ at, text: Buffer.from(bytes.subarray(from, to)).toString().replace(/\r$/, "") });
    from = to + 1;
  }
  return lines;
}

const toLogEntry = ({ at, text }: LogLine) => ({
  timestamp: new Date(at).toISOString(),
  level: LEVEL,
  message: text,
  fields: { logger: LOGGER },
});

const logs: E2bRoute = {
  method: "get",
  path: "/sandboxes/{id}/logs",
  role: "use",
  target: "sandbox",
  ownership: "sandbox",
  inside: "log",
  async handle(deps, c) {
    const isNewer = apiVersion(c) > 1;
    const limit = Math.min(readCount(c, "limit") ?? MAX_LINES, MAX_LINES);
    const cursor = readCount(c, isNewer ? "cursor" : "start");
    const direction = c.req.query("direction") ?? "forward";
    if (direction !== "forward" && direction !== "backward") {
      throw notOffered("direction", "must be forward or backward");
    }
    const search = c.req.query("search") ?? "";
    const sandbox = sandboxFor(deps, c);
    const lines = toLogLines(sandbox, await deps.guests.log(sandbox.sandbox_id, {}));
    const isBackward = direction === "backward";
    const fits = ({ at, text }: LogLine): boolean =>
      (cursor === undefined || (isBackward ? at <= cursor : at >= cursor)) && text.includes(search);
    const isHidden = ["warn", "error"].includes(c.req.query("level") ?? "");
    const found = isHidden ? [] : lines.filter(fits);
    if (isNewer) {
      const ordered = isBackward ? found.reverse() : found;
      return json({ logs: ordered.slice(0, limit).map(toLogEntry) });
    }
    // Clients parse each line.
    const view = found.slice(0, limit).map(({ at, text }) => ({
      timestamp: new Date(at).toISOString(),
      line: JSON.stringify({ level: LEVEL, logger: LOGGER, message: text }),
    }));
    return json({ logs: view, logEntries: [] });
  },
};

export const watchRoutes: readonly E2bRoute[] = [metricsOfSeveral, metrics, logs, health];
