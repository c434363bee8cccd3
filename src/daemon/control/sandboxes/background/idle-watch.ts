/** Watches the running sandboxes that may sleep for idleness. Has no timer while there are none. */
import {
  Idleness,
  hasProcess,
  slices,
  type GuestActivity,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

type Watched = NonNullable<Sandbox["readings"]["idle"]>;

const TICK_MS = 1_000;
const MAX_PERIOD_MS = 5_000;
/** In one call of the driver. A guest that is slow to respond delays the others of its call. */
const READ_AT_ONCE = 64;
/** A sandbox that was used within this time is not put to sleep for the sake of another one. */
export const MIN_IDLE_MS = 2_000;

const maySleep = ({ sleep_after_s = 0 }: SandboxInfo): boolean => sleep_after_s > 0;

const periodMs = ({ sleep_after_s = 0 }: SandboxInfo): number =>
  Math.min(MAX_PERIOD_MS, (sleep_after_s * 1_000) / 4 || MAX_PERIOD_MS);

export class IdleWatch {
  readonly #context: SandboxContext;
  readonly #onDue: (sandboxId: string) => void;
  #timer: { cancel(): void } | undefined;
  #isClosed = false;

  /** @param onDue called after each reading of a sandbox that has been idle for `sleep_after_s` */
  constructor(context: SandboxContext, onDue: (sandboxId: string) => void) {
    this.#context = context;
    this.#onDue = onDue;
    context.registry.follow(({ info }) => {
      if (this.#isWanted(info)) this.#schedule();
    });
  }

  /** Lists the sandboxes that could sleep now, the longest idle first. */
  listIdle(): { sandbox: Sandbox; idleMs: number; bytes: number }[] {
    const found = this.#context.registry.listed().flatMap((sandbox) => {
      const { info, readings, operation } = sandbox;
      const [bytes, idleMs = 0] = [readings.idle?.bytes, readings.idle?.idleness.idleMs];
      const isFree = this.#isWanted(info) && operation === undefined;
      return isFree && idleMs >= MIN_IDLE_MS && bytes !== undefined
        ? { sandbox, idleMs, bytes }
        : [];
    });
    return found.sort((a, b) => b.idleMs - a.idleMs);
  }

  /** Takes a reading now, and returns how long the sandbox has been idle. */
  async readIdleMs({ id, readings: { idle: watched } }: Sandbox): Promise<number> {
    if (watched === undefined) return 0;
    return this.#noteReading(watched, (await this.#read([id]))?.get(id));
  }

  #read = async (ids: readonly string[]) =>
    this.#context.driver.sleep?.readActivities(ids).catch(() => undefined);

  #noteReading(watched: Watched, reading: GuestActivity | undefined): number {
    watched.idleness.read(this.#context.clock.monotonic(), reading);
    if (watched.idleness.idleMs >= MIN_IDLE_MS) return watched.idleness.idleMs;
    watched.bytes = undefined;
    return watched.idleness.idleMs;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #isWanted(info: SandboxInfo): boolean {
    return hasProcess(info) && info.note === undefined && maySleep(info);
  }

  #schedule(): void {
    if (this.#isClosed || this.#context.driver.sleep === undefined) return;
    this.#timer ??= this.#context.clock.after(TICK_MS, () => {
      this.#timer = undefined;
      this.#tick();
    });
  }

  #tick(): void {
    const { registry, clock } = this.#context;
    const now = clock.monotonic();
    const due: (readonly [Sandbox, Watched])[] = [];
    for (const sandbox of registry.listed()) {
      const { info, readings, operation } = sandbox;
      if (!this.#isWanted(info)) {
        readings.idle = undefined;
        continue;
      }
      this.#schedule();
      const watched = (readings.idle ??= { idleness: new Idleness(now) });
      const isDue = now - watched.idleness.readAt > periodMs(info) - TICK_MS / 2;
      if (!isDue || watched.isReading === true || operation !== undefined) continue;
      watched.isReading = true;
      due.push([sandbox, watched]);
    }
    for (const some of slices(due, READ_AT_ONCE)) void this.#checkAll(some);
  }

  async #checkAll(due: readonly (readonly [Sandbox, Watched])[]): Promise<void> {
    const readings = await this.#read(due.map(([{ id }]) => id));
    for (const [sandbox, watched] of due) {
      void this.#check(sandbox, watched, this.#noteReading(watched, readings?.get(sandbox.id)))
        .catch((err: unknown) =>
          this.#context.log.debug("a guest could not be read", { sandbox_id: sandbox.id, err }),
        )
        .finally(() => (watched.isReading = false));
    }
  }

  async #check(sandbox: Sandbox, watched: Watched, idleMs: number): Promise<void> {
    const { driver } = this.#context;
    const { info } = sandbox;
    const { sandbox_id: id, sleep_after_s = 0 } = info;
    if (maySleep(info) && idleMs >= sleep_after_s * 1_000) this.#onDue(id);
    if (idleMs < MIN_IDLE_MS) return;
    watched.bytes ??= (await driver.measure?.(id))?.ownMemoryBytes;
  }
}
