/**
 * Measures sandboxes regularly, so that clients get more than one point. Only those that were
 * started or queried through E2B's API are measured, and a few at a time: with many sandboxes the
 * points of each are further apart. Projects take turns.
 */
import {
  FairQueue,
  isAppError,
  type Clock,
  type SandboxInfo,
  type SandboxStats,
} from "../../../domain/index.ts";

const ROUND_MS = 1_000;
const APART_MS = 5_000;
const AT_ONCE = 3;
/** Of the sandboxes whose metrics nobody has requested, one is measured in this time. */
const UNREQUESTED_MS = 5_000;
/** An hour, if there are few sandboxes. */
const MAX_POINTS = 720;

export interface MetricsDeps {
  readonly clock: Clock;
  readonly measure: (sandboxId: string) => Promise<SandboxStats>;
  readonly listSandboxes: () => readonly Pick<SandboxInfo, "sandbox_id" | "status" | "project">[];
  readonly closing: AbortSignal;
}

interface Followed {
  readonly points: SandboxStats[];
  at: number;
  isRequested?: boolean;
  /** Set while it is being measured. */
  measuring?: Promise<void> | undefined;
}

export class MetricsHistory {
  readonly #deps: MetricsDeps;
  readonly #followed = new Map<string, Followed>();
  /** Sandboxes whose metrics were requested, and whose next point is due. */
  readonly #waiting = new FairQueue<string>();
  #isMeasuring = false;
  #unrequestedAt = -Infinity;

  constructor(deps: MetricsDeps) {
    this.#deps = deps;
  }

  /** Measures the sandbox from now on, until it is gone. */
  follow(sandboxId: string): void {
    if (this.#followed.has(sandboxId)) return;
    this.#followed.set(sandboxId, { points: [], at: -Infinity });
    if (this.#isMeasuring) return;
    this.#isMeasuring = true;
    this.#next();
  }

  /** Oldest first. Measures now if there is no point yet. @throws AppError sandbox_not_found */
  async points(sandboxId: string): Promise<readonly SandboxStats[]> {
    this.follow(sandboxId);
    const followed = this.#followed.get(sandboxId) ?? { points: [], at: 0 };
    followed.isRequested = true;
    if (followed.points.length === 0)
      await (followed.measuring ?? this.#measure(sandboxId, followed));
    return followed.points;
  }

  #next(): void {
    const { clock, closing } = this.#deps;
    clock.after(ROUND_MS, () => {
      if (closing.aborted || this.#followed.size === 0) this.#isMeasuring = false;
      else void this.#round().finally(() => this.#next());
    });
  }

  async #round(): Promise<void> {
    const { clock, listSandboxes } = this.#deps;
    const now = clock.monotonic();
    const oldestFirst = [...this.#followed]
      .filter(([, { at }]) => now - at >= APART_MS)
      .sort(([, a], [, b]) => a.at - b.at);
    const requested = oldestFirst.filter(([, followed]) => followed.isRequested === true);
    const mayAddUnrequested = now - this.#unrequestedAt >= UNREQUESTED_MS;
    const unrequested = oldestFirst.find(
      ([, followed]) => mayAddUnrequested && followed.isRequested !== true,
    );
    if (requested.length === 0 && unrequested === undefined) return;
    const sandboxes = new Map(listSandboxes().map((sandbox) => [sandbox.sandbox_id, sandbox]));
    // Sandboxes may be deleted faster than they get their turns.
    for (const id of this.#followed.keys()) if (!sandboxes.has(id)) this.#forget(id);
    for (const [id] of requested) {
      if (sandboxes.has(id)) this.#waiting.add(sandboxes.get(id)?.project, id);
    }
    const due = this.#takeTurns();
    if (unrequested !== undefined) {
      this.#unrequestedAt = now;
      due.push(unrequested[0]);
    }
    await Promise.all(
      due.map(async (id) => {
        const followed = this.#followed.get(id);
        if (followed === undefined) return;
        if (sandboxes.get(id)?.status !== "RUNNING") return void (followed.at = now);
        await this.#measure(id, followed).catch((error: unknown) => {
          if (isAppError(error, "sandbox_not_found")) this.#forget(id);
        });
      }),
    );
  }

  #takeTurns(): string[] {
    const ids: string[] = [];
    for (let next; ids.length < AT_ONCE && (next = this.#waiting.peek());) {
      this.#waiting.delete(next.item);
      const endTurn = this.#waiting.begin(next.project);
      endTurn();
      ids.push(next.item);
    }
    return ids;
  }

  #forget(sandboxId: string): void {
    this.#followed.delete(sandboxId);
    this.#waiting.delete(sandboxId);
  }

  #measure(sandboxId: string, followed: Followed): Promise<void> {
    followed.at = this.#deps.clock.monotonic();
    followed.measuring = this.#add(sandboxId, followed).finally(
      () => (followed.measuring = undefined),
    );
    return followed.measuring;
  }

  async #add(sandboxId: string, { points }: Followed): Promise<void> {
    points.push(await this.#deps.measure(sandboxId));
    if (points.length > MAX_POINTS) points.shift();
  }
}

const unixSeconds = (stats: SandboxStats): number => Math.floor(Date.parse(stats.at) / 1_000);

export const metricView = (stats: SandboxStats) => ({
  timestamp: stats.at,
  timestampUnix: unixSeconds(stats),
  cpuCount: stats.cpu_count,
  cpuUsedPct: stats.cpu_used_pct ?? 0,
  memUsed: stats.memory_used_bytes ?? 0,
  memTotal: stats.memory_total_bytes,
  memCache: stats.memory_cache_bytes ?? 0,
  diskUsed: stats.disk_used_bytes ?? 0,
  diskTotal: stats.disk_total_bytes ?? 0,
});
