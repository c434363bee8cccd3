/** Liveness and readiness from what is known in memory: a probe never touches the disk. */
import {
  storageState,
  untilTick,
  type Catalog,
  type Clock,
  type NodeStorage,
} from "../../domain/index.ts";
import type { HealthCheck, HealthPort } from "../http/kit/ports.ts";

/** The liveness probe fails after a stall of the event loop that is this long. */
const MAX_LAG_MS = 5_000;

/** A stall is reported for one to two windows, regardless of how often probes arrive. */
const LAG_WINDOW_MS = 10_000;

/**
 * Sampling periods. A stall is underestimated by up to one period. An idle loop is sampled rarely,
 * and more often once a sample was late. Node's own monitor is finer and wakes the process so often
 * that it takes more of the processor than all else in an idle cluster.
 */
const LAG_SAMPLE_MS = { idle: 1_000, late: 100 } as const;
/** Exceeds the usual timer delay of a nearly idle process. */
const LATE_MS = 50;
/** Number of samples on time after which the loop counts as idle again. */
const CALM_SAMPLES = 50;

/**
 * Reads the longest recent stall of the event loop, in milliseconds.
 * @param observe called with each sample
 */
export function watchLoopLag(clock: Clock, observe: (lagMs: number) => void): () => number {
  let previous = 0;
  let longest = 0;
  let windowEndsAt = clock.monotonic() + LAG_WINDOW_MS;
  let calm = 0;
  const sample = (expectedAt: number) => {
    const now = clock.monotonic();
    const lag = Math.max(0, now - expectedAt);
    if (now >= windowEndsAt) {
      previous = longest;
      longest = 0;
      windowEndsAt = now + LAG_WINDOW_MS;
    }
    longest = Math.max(longest, lag);
    calm = lag > LATE_MS ? 0 : calm + 1;
    observe(lag);
    wait(now);
  };
  const wait = (now: number) => {
    const isIdle = calm >= CALM_SAMPLES;
    const pauseMs = isIdle ? untilTick(clock, LAG_SAMPLE_MS.idle) : LAG_SAMPLE_MS.late;
    clock.after(pauseMs, () => sample(now + pauseMs));
  };
  wait(clock.monotonic());
  return () => Math.max(previous, longest);
}

export interface Health extends HealthPort {
  drain(): void;
}

export interface HealthDeps {
  readonly loopLagMs: () => number;
  readonly catalog: Pick<Catalog, "health">;
  /** The disk's latest measurement. */
  readonly storage: () => NodeStorage | undefined;
  /** Returns why the node waits for KVM. */
  readonly kvmProblem?: (() => string | undefined) | undefined;
  /** Absent without a cluster secret. */
  readonly checkCluster?: (() => readonly HealthCheck[]) | undefined;
}

export function createHealth(deps: HealthDeps): Health {
  const { loopLagMs, catalog, storage, kvmProblem, checkCluster } = deps;
  let draining = false;
  const toResult = (checks: { name: string; ok: boolean; detail: string }[]) => ({
    ok: checks.every((check) => check.ok),
    checks,
  });
  return {
    drain: () => (draining = true),
    live() {
      const lag = loopLagMs();
      return toResult([
        { name: "event-loop", ok: lag < MAX_LAG_MS, detail: `lag ${Math.round(lag)} ms` },
      ]);
    },
    ready() {
      const health = catalog.health();
      const disk = storage();
      const kvm = kvmProblem?.();
      return toResult([
        {
          name: "catalog",
          ok: health.writable,
          detail: health.reason || "open and writable",
        },
        {
          name: "storage",
          // A full but writable disk counts as ready. `GET /v1/storage` has the free space.
          ok: disk?.write_error === undefined,
          detail: disk === undefined ? "not measured yet" : `${disk.mode}: ${storageState(disk)}`,
        },
        ...(kvm === undefined ? [] : [{ name: "kvm", ok: false, detail: kvm }]),
        ...(checkCluster?.() ?? []),
        { name: "drain", ok: !draining, detail: draining ? "the daemon is stopping" : "serving" },
      ]);
    },
  };
}
