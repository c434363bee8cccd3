/** Decides from regular readings of a guest how long it has been idle. */
import type { GuestActivity } from "../guest/resources/sleep.ts";

/** Share of one processor that an idle guest may use. Under emulation its timers take about 1 %. */
const IDLE_CPU_SHARE = 0.03;
/** Processor time above that share that is not yet work, such as that for a measurement. */
const CPU_BURST_MS = 150;
/** Packets of neighbour discovery stay below this. The shortest TCP connection takes more. */
const IDLE_NETWORK_BYTES = 256;

/** Linux counts processor time in such steps. */
const CPU_STEP_MS = 10;

export const isIdleCpuUse = (cpuMs: number, elapsedMs: number): boolean =>
  cpuMs <= elapsedMs * IDLE_CPU_SHARE + CPU_STEP_MS;

/** All times are monotonic milliseconds. An instance serves one process of a guest. */
export class Idleness {
  #activeAt: number;
  #readAt = -Infinity;
  #last: GuestActivity | undefined;
  #excessCpuMs = 0;

  constructor(now: number) {
    this.#activeAt = now;
  }

  get readAt(): number {
    return this.#readAt;
  }

  /** Up to the last reading. */
  get idleMs(): number {
    return Math.max(0, this.#readAt - this.#activeAt);
  }

  noteUse(now: number): void {
    this.#activeAt = Math.max(this.#activeAt, now);
  }

  /** @param reading undefined if there is none: such a guest does not count as idle */
  read(now: number, reading: GuestActivity | undefined): void {
    if (reading === undefined || this.#hasWorked(now, reading)) this.noteUse(now);
    else this.noteUse(now - reading.unusedMs);
    this.#last = reading;
    this.#readAt = now;
  }

  #hasWorked(now: number, { cpuMs, networkBytes, hasConnections }: GuestActivity): boolean {
    const last = this.#last;
    if (last === undefined) return true;
    const excess = cpuMs - last.cpuMs - (now - this.#readAt) * IDLE_CPU_SHARE;
    const sum = this.#excessCpuMs + excess;
    // Unused time is no credit for later work.
    this.#excessCpuMs = Math.max(0, Math.min(sum, CPU_BURST_MS));
    const hasTraffic = Math.abs(networkBytes - last.networkBytes) > IDLE_NETWORK_BYTES;
    return sum > CPU_BURST_MS || hasConnections || hasTraffic;
  }
}
