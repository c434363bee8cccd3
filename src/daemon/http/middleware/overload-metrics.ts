/** Counts the requests that wait, and those that were rejected because too many were waiting. */
import { Counter, Gauge, type Registry } from "prom-client";

export interface OverloadMetrics {
  shed(listener: string, kind: string): void;
  watchWaiting(count: () => number): void;
}

const SHED = "templatecenter_http_requests_shed_total";
const WAITING = "templatecenter_http_requests_waiting";

/** Registers the metrics; a second app on the same registry replaces them. */
export function createOverloadMetrics(registry: Registry): OverloadMetrics {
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
