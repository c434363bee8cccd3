/** Counts and times requests by route pattern, never by id. */
import { Counter, Gauge, Histogram, type Registry } from "prom-client";
import { createOverloadMetrics, type OverloadMetrics } from "./overload-metrics.ts";

export interface HttpMetrics extends OverloadMetrics {
  observe(route: string, method: string, status: number, seconds: number): void;
}

const METHODS = new Set(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"]);
/** Requests are added to the metrics in batches, which costs a fraction of adding them singly. */
const MAX_BATCH = 256;

const OBSERVERS = new WeakMap<Registry, HttpMetrics["observe"]>();

function registerMetrics(registry: Registry, streams: () => number): HttpMetrics["observe"] {
  const registers = [registry];
  const batch: { route: string; method: string; status: number; seconds: number }[] = [];
  const collect = (): void => {
    for (const { route, method, status, seconds } of batch.splice(0)) {
      const known = METHODS.has(method) ? method : "other";
      requests.inc({ route, method: known, status });
      durations.observe({ route, method: known }, seconds);
    }
  };
  const requests = new Counter({
    name: "templatecenter_http_requests_total",
    help: "HTTP requests served, by route pattern.",
    labelNames: ["route", "method", "status"],
    registers,
    collect,
  });
  const durations = new Histogram({
    name: "templatecenter_http_request_duration_seconds",
    help: "Time from the request's headers to the response's headers.",
    labelNames: ["route", "method"],
    buckets: [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10],
    registers,
    collect,
  });
  new Gauge({
    name: "templatecenter_sse_streams",
    help: "Event streams open now.",
    registers,
    collect() {
      this.set(streams());
    },
  });
  return (route, method, status, seconds) => {
    if (batch.push({ route, method, status, seconds }) === MAX_BATCH) collect();
  };
}

/** Registers the HTTP metrics; a second app on the same registry shares them. */
export function createHttpMetrics(registry: Registry, streams: () => number): HttpMetrics {
  const observe = OBSERVERS.get(registry) ?? registerMetrics(registry, streams);
  OBSERVERS.set(registry, observe);
  return { ...createOverloadMetrics(registry), observe };
}
