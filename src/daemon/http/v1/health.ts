/**
 * Routes by which the daemon describes itself: probes, metrics and the API's document. They use the
 * results of the last checks and never access the disk.
 */
import { z } from "@hono/zod-openapi";
import { API_HEADERS, json } from "../kit/response.ts";
import type { HealthCheck } from "../kit/ports.ts";
import { flag, route, type Route } from "../kit/route.ts";

const tag = "operations";
/** A bare `?verbose`, as people type it, gets text. Programs that send a value get JSON. */
const verbose = z
  .union([flag, z.literal("")])
  .openapi({ type: "boolean" })
  .describe("also lists the checks; a bare `?verbose` responds with text");
const query = z.strictObject({ verbose: verbose.optional() });
const checks = z.array(z.object({ name: z.string(), ok: z.boolean(), detail: z.string() }));
const Health = z.object({ status: z.enum(["ok", "unavailable"]), checks: checks.optional() });

interface Report {
  readonly ok: boolean;
  readonly checks: readonly HealthCheck[];
}

export function probeResponse(
  accept: string,
  report: Report,
  requested: boolean | "" | undefined,
): Response {
  const status = report.ok ? 200 : 503;
  const word = report.ok ? "ok" : "unavailable";
  const wantsText = requested === "" ? !accept.includes("json") : accept.startsWith("text/");
  const isVerbose = requested === "" || requested === true;
  if (isVerbose && wantsText) {
    const lines = report.checks.map(
      ({ name, ok, detail }) => `[${ok ? "+" : "-"}]${name} ${detail || (ok ? "ok" : "failed")}`,
    );
    const headers = { ...API_HEADERS, "content-type": "text/plain; charset=utf-8" };
    return new Response(`${[...lines, word].join("\n")}\n`, { status, headers });
  }
  return json({ status: word, ...(isVerbose ? { checks: report.checks } : {}) }, status);
}

const probe = (path: string, summary: string, read: "live" | "ready"): Route =>
  route(
    {
      method: "get",
      path,
      role: "open",
      target: "local",
      ownership: "none",
      queue: "none",
      summary,
      tag,
      query,
      responses: {
        200: { description: "the check has passed", schema: Health },
        503: { description: "the check has failed", schema: Health },
      },
    },
    ({ health }, c, input) =>
      probeResponse(c.req.header("accept") ?? "", health[read](), input.query.verbose),
  );

const metrics = route(
  {
    method: "get",
    path: "/metrics",
    role: "open",
    target: "local",
    ownership: "none",
    queue: "metrics",
    summary: "Metrics in Prometheus' text format",
    tag,
    responses: { 200: { description: "the metrics", contentType: "text/plain" } },
  },
  async (deps) =>
    new Response(await deps.metrics.metrics(), {
      headers: { ...API_HEADERS, "content-type": deps.metrics.contentType },
    }),
);

export const healthRoutes: readonly Route[] = [
  probe("/healthz", "Whether the process responds", "live"),
  probe("/readyz", "Whether the node can take requests", "ready"),
  metrics,
];

export const documentRoute = route(
  {
    method: "get",
    path: "/v1/openapi.json",
    role: "open",
    target: "local",
    ownership: "none",
    summary: "This document",
    tag,
    responses: {
      200: { description: "OpenAPI 3.1", schema: z.looseObject({ openapi: z.string() }) },
    },
  },
  ({ document: text }) => new Response(text(), { headers: { ...API_HEADERS } }),
);
