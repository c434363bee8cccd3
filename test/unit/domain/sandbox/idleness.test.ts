import { describe, expect, it } from "vitest";
import { Idleness, type GuestActivity } from "../../../../src/domain/index.ts";

const QUIET = { unusedMs: Infinity, hasConnections: false, networkBytes: 0, cpuMs: 0 };

/** Reads a guest each second for a minute. @returns the idle seconds at the end */
function idleS(at: (second: number) => Partial<GuestActivity> | undefined): number {
  const idleness = new Idleness(0);
  for (let second = 0; second <= 60; second++) {
    const reading = at(second);
    idleness.read(second * 1_000, reading && { ...QUIET, ...reading });
  }
  return idleness.idleMs / 1_000;
}

describe("a guest is idle", () => {
  it("although its timers run, it is measured, and it answers a router", () => {
    const cpuMs = (second: number) => second * 10 + Math.floor(second / 5) * 80;
    expect(idleS((s) => ({ cpuMs: cpuMs(s), networkBytes: s > 30 ? 110 : 0 }))).toBe(60);
  });

  it("since its last request, connection, traffic or work, or a reading that failed", () => {
    expect(idleS((s) => ({ unusedMs: s < 45 ? 0 : (s - 44.5) * 1_000 }))).toBe(15.5);
    expect(idleS((s) => ({ hasConnections: s <= 40 }))).toBe(20);
    expect(idleS((s) => ({ networkBytes: s < 40 ? 0 : 400 }))).toBe(20);
    expect(idleS((s) => ({ cpuMs: s < 40 ? 0 : 300 }))).toBe(20);
    expect(idleS((s) => (s === 39 ? undefined : {}))).toBe(20);
  });

  it("never while it uses a twentieth of a processor", () => {
    expect(idleS((s) => ({ cpuMs: s * 50 }))).toBe(0);
  });
});
