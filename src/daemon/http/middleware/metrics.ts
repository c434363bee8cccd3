/** Counts and times requests by route pattern, never by id, and counts those that wait or are shed. */
import { Counter, Gauge, Histogram, type Registry } from "prom-client";

export interface OverloadMetrics {
  shed(listener: string, kind: string): void;
  watchWaiting(count: () => number): void;
}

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

const SHED = "templatecenter_http_requests_shed_total";
const WAITING = "templatecenter_http_requests_waiting";

/** A second app on the same registry replaces these metrics. */
function createOverloadMetrics(registry: Registry): OverloadMetrics {
  for (const name of [SHED, WAITING]) registry.removeSingleMetric(name);
  let waiting = () => 0;
  const shed = new Counter({
    name: SHED,
    help: "HTTP requests refused with 429 because the node was overloaded.",
    labelNames: ["door", "kind"],
    registers: [registry],
  });
  // A rate misses the first rejections of a series that did not exist before them.
  for (const listener of ["tcp", "unix", "member"]) {
    for (const kind of ["read", "change", "sandbox", "metrics"])
      shed.inc({ door: listener, kind }, 0);
  }
  new Gauge({
    name: WAITING,
    help: "HTTP requests that have arrived and not started yet.",
    registers: [registry],
    collect() {
      this.set(waiting());
    },
  });
  return {
    shed: (listener, kind) => shed.inc({ door: listener, kind }),
    watchWaiting: (count) => void (waiting = count),
  };
}

/** Registers the HTTP metrics; a second app on the same registry shares them. */
export function createHttpMetrics(registry: Registry, streams: () => number): HttpMetrics {
  const observe = OBSERVERS.get(registry) ?? registerMetrics(registry, streams);
  OBSERVERS.set(registry, observe);
  return { ...createOverloadMetrics(registry), observe };
}
