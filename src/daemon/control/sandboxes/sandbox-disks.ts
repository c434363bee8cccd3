/**
 * Keeps the size on disk of each sleeping, paused or stopped sandbox, which stays as it is in that
 * state.
 */
import type { RuntimeDriver, SandboxInfo } from "../../../domain/index.ts";
import { isAsleep } from "./observed-state.ts";

const isResting = (info: SandboxInfo): boolean =>
  info.status === "PAUSED" || info.status === "STOPPED" || isAsleep(info);

/** Differs after each run, in which the sandbox may have written. */
const stateKey = ({
  sandbox_id,
  status,
  created_at,
  paused_at,
  asleep_since,
  end,
}: SandboxInfo): string =>
  [sandbox_id, status, created_at, paused_at ?? asleep_since ?? end?.at].join(" ");

export class SandboxDisks {
  readonly #driver: Pick<RuntimeDriver, "measure">;
  readonly #bytes = new Map<string, number>();

  constructor(driver: Pick<RuntimeDriver, "measure">) {
    this.#driver = driver;
  }

  /** Undefined if the sandbox runs, is not measured yet, or its driver cannot measure. */
  find = (info: SandboxInfo): number | undefined => this.#bytes.get(stateKey(info));

  /** Measures a sandbox in any state. */
  async measure(info: SandboxInfo): Promise<number | undefined> {
    const use = await this.#driver.measure?.(info.sandbox_id).catch(() => undefined);
    if (use !== undefined && isResting(info)) this.#bytes.set(stateKey(info), use.diskBytes);
    return use?.diskBytes;
  }

  /**
   * Measures those that are new, forgets those that are gone, and returns those without a process.
   */
  async refresh(all: Iterable<SandboxInfo>): Promise<SandboxInfo[]> {
    const resting = [...all].filter(isResting);
    const keys = new Set(resting.map(stateKey));
    for (const key of this.#bytes.keys()) if (!keys.has(key)) this.#bytes.delete(key);
    for (const info of resting) if (this.find(info) === undefined) await this.measure(info);
    return resting;
  }
}
