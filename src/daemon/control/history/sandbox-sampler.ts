/**
 * Measures a node's running sandboxes from outside, a fixed number in each round. The cost of a
 * round, and the size of the history, therefore do not grow with the number of sandboxes: with many
 * of them, the points of each are further apart.
 */
import {
  combineUse,
  mean,
  total,
  isAsleep,
  type Clock,
  type ResourceUse,
  type RuntimeDriver,
  type SandboxInfo,
} from "../../../domain/index.ts";

export const MAX_MEASURED_PER_ROUND = 16;
/** A sandbox whose history was read gets a point in each round for this long. */
const WATCH_MS = 5 * 60_000;
const MIB = 1024 ** 2;

export interface SamplerDeps {
  readonly driver: Pick<RuntimeDriver, "measure">;
  readonly clock: Pick<Clock, "monotonic">;
}

interface Reading {
  readonly at: number;
  readonly pid: number | undefined;
  readonly cpuMs: number | undefined;
  readonly use: ResourceUse;
  readonly wasAsleep?: boolean;
}

const ASLEEP = { cpus_used: 0, memory_used_bytes: 0 } as const;

export class SandboxSampler {
  readonly #deps: SamplerDeps;
  readonly #readings = new Map<string, Reading>();
  /** End of the watch, by sandbox. */
  readonly #watched = new Map<string, number>();

  constructor(deps: SamplerDeps) {
    this.#deps = deps;
  }

  watch(sandboxId: string): void {
    this.#watched.set(sandboxId, this.#deps.clock.monotonic() + WATCH_MS);
  }

  /**
   * Measures the sandboxes that are due, and forgets those that no longer run.
   * @param isRegular otherwise only watched and new sandboxes are due, and the rest keep their turn
   */
  async round(
    running: readonly SandboxInfo[],
    isRegular: boolean,
  ): Promise<Map<SandboxInfo, ResourceUse>> {
    const now = this.#deps.clock.monotonic();
    const ids = new Set(running.map(({ sandbox_id }) => sandbox_id));
    for (const id of this.#readings.keys()) if (!ids.has(id)) this.#readings.delete(id);
    for (const [id, until] of this.#watched) if (until < now) this.#watched.delete(id);
    const readAt = (sandbox: SandboxInfo): number => {
      const { at = -1, wasAsleep = false } = this.#readings.get(sandbox.sandbox_id) ?? {};
      // The use of a sleeping sandbox does not change, so those that are awake come first.
      return wasAsleep && isAsleep(sandbox) ? now + at : at;
    };
    const oldestFirst = [...running].sort((a, b) => readAt(a) - readAt(b));
    // Half of each round stays for the others, however many sandboxes are watched.
    const watched = oldestFirst
      .filter(({ sandbox_id }) => this.#watched.has(sandbox_id))
      .slice(0, MAX_MEASURED_PER_ROUND / 2);
    const next = oldestFirst
      .slice(0, MAX_MEASURED_PER_ROUND)
      .filter(({ sandbox_id }) => isRegular || !this.#readings.has(sandbox_id));
    const due = new Set([...watched, ...next]);
    const measured = new Map<SandboxInfo, ResourceUse>();
    for (const sandbox of [...due].slice(0, MAX_MEASURED_PER_ROUND)) {
      measured.set(sandbox, await this.#measure(sandbox));
    }
    return measured;
  }

  /** Sums up the last readings. A sandbox without one counts as the mean of the others. */
  sum(sandboxes: readonly SandboxInfo[]): ResourceUse {
    const estimate = (some: readonly SandboxInfo[]) =>
      combineUse(
        some.flatMap(({ sandbox_id }) => this.#readings.get(sandbox_id)?.use ?? []),
        (values) => mean(values) * some.length,
      );
    const awake = sandboxes.filter((sandbox) => !isAsleep(sandbox));
    const { cpus_used, memory_used_bytes } = awake.length === 0 ? ASLEEP : estimate(awake);
    return {
      ...estimate(sandboxes),
      cpus_used,
      memory_used_bytes,
      sandboxes: sandboxes.length,
      cpus_total: total(sandboxes.map(({ cpu_count = 1 }) => cpu_count)),
      memory_total_bytes: total(sandboxes.map(({ memory_mib = 0 }) => memory_mib)) * MIB,
    };
  }

  async #measure(sandbox: SandboxInfo): Promise<ResourceUse> {
    const { driver, clock } = this.#deps;
    const { sandbox_id: id, pid, cpu_count = 1, memory_mib } = sandbox;
    // The sandbox may end meanwhile.
    const found = await driver.measure?.(id).catch(() => undefined);
    const reading = { at: clock.monotonic(), pid, cpuMs: found?.cpuMs };
    const use: ResourceUse = {
      sandboxes: 1,
      cpus_used: busyCpus(this.#readings.get(id), reading),
      cpus_total: cpu_count,
      memory_used_bytes: found?.memoryBytes ?? null,
      memory_total_bytes: memory_mib === undefined ? null : memory_mib * MIB,
      disk_used_bytes: found?.diskBytes ?? null,
      disk_total_bytes: null,
      ...(isAsleep(sandbox) ? ASLEEP : {}),
    };
    this.#readings.set(id, { ...reading, use, wasAsleep: isAsleep(sandbox) });
    return use;
  }
}

/** Needs two readings of one process. */
function busyCpus(last: Reading | undefined, next: Omit<Reading, "use">): number | null {
  if (last?.cpuMs === undefined || next.cpuMs === undefined) return null;
  if (last.pid !== next.pid || next.at <= last.at || next.cpuMs < last.cpuMs) return null;
  return Math.round(((next.cpuMs - last.cpuMs) / (next.at - last.at)) * 1_000) / 1_000;
}
