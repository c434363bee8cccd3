/** Metrics of the work queues. Keys are not labels, because everybody may read metrics. */
import { Counter, Gauge, type Registry } from "prom-client";
import type { WorkQueueStatus } from "../../domain/index.ts";

export interface WorkMetrics {
  workRan(queue: string, result: "done" | "failed", milliseconds: number): void;
  watchQueues(read: () => readonly WorkQueueStatus[]): void;
}

export function countWork(registry: Registry, prefix: string): WorkMetrics {
  const registers = [registry];
  let read: () => readonly WorkQueueStatus[] = () => [];
  /** By queue. Counters are filled on request, because their updates would cost an idle daemon. */
  const totals = new Map<string, { done: number; failed: number; ms: number }>();
  new Counter({
    name: `${prefix}work_runs_total`,
    help: "Runs of background work: done or failed",
    labelNames: ["queue", "result"],
    registers,
    collect() {
      this.reset();
      for (const [queue, total] of totals) {
        for (const result of ["done", "failed"] as const)
          this.inc({ queue, result }, total[result]);
      }
    },
  });
  new Counter({
    name: `${prefix}work_seconds_total`,
    help: "Duration of the ended runs of background work",
    labelNames: ["queue"],
    registers,
    collect() {
      this.reset();
      for (const [queue, { ms }] of totals) this.inc({ queue }, ms / 1_000);
    },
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
      const total = totals.get(queue) ?? { done: 0, failed: 0, ms: 0 };
      totals.set(queue, total);
      total[result]++;
      total.ms += milliseconds;
    },
    watchQueues: (source) => void (read = source),
  };
}
