/** Routes that show what a sandbox uses and writes. */
import { json } from "../kit/response.ts";
import type { LogLine } from "./log-lines.ts";
import { metricView } from "./metrics-history.ts";
import { notOffered } from "./body.ts";
import { readCount } from "./query.ts";
import { apiVersion, type E2bRoute } from "./route.ts";
import { sandboxFor } from "./sandbox-routes.ts";

const MAX_LINES = 1_000;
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
    const lines = await deps.logLines.lines(sandboxFor(deps, c));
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

export const watchRoutes: readonly E2bRoute[] = [metrics, logs];
