/** Metrics of the work queues. Keys are no labels: there are many, and everybody may read metrics. */
import { Counter, Gauge, type Registry } from "prom-client";
import type { WorkQueueStatus } from "../../domain/index.ts";

export interface WorkMetrics {
  workRan(queue: string, result: string, milliseconds: number): void;
  watchQueues(read: () => readonly WorkQueueStatus[]): void;
}

export function countWork(registry: Registry, prefix: string): WorkMetrics {
  const registers = [registry];
  let read: () => readonly WorkQueueStatus[] = () => [];
  const runs = new Counter({
    name: `${prefix}work_runs_total`,
    help: "Runs of background work: done or failed",
    labelNames: ["queue", "result"],
    registers,
  });
  const seconds = new Counter({
    name: `${prefix}work_seconds_total`,
    help: "Duration of the ended runs of background work",
    labelNames: ["queue"],
    registers,
  });
  new Gauge({
    name: `${prefix}work_keys`,
    help: "Keys of a work queue: waiting for a free run, running, or failing since their last run",
    labelNames: ["queue", "state"],
    registers,
    collect() {
      this.reset();
      for (const { name, waiting, running, failures } of read()) {
        const counts = { waiting, running, failing: failures.length };
        for (const [state, count] of Object.entries(counts)) this.labels(name, state).inc(count);
      }
    },
  });
  return {
    workRan(queue, result, milliseconds) {
      runs.inc({ queue, result });
      seconds.inc({ queue }, milliseconds / 1_000);
    },
    watchQueues: (source) => void (read = source),
  };
}
