import { describe, expect, test } from "vitest";
import { createLogOutput } from "../../../../src/daemon/host/log-output.ts";

const rejection = (code: string) => Object.assign(new Error(`${code}: refused`), { code });

/** A log output whose destination accepts this many bytes, then fails. */
function outputOver(freeBytes: number, code = "ENOSPC") {
  const state = { freeBytes, written: "", tries: 0 };
  const timers: { ms: number; run: () => void }[] = [];
  const output = createLogOutput({
    sink(bytes) {
      state.tries++;
      const taken = Math.min(state.freeBytes, bytes.length);
      if (taken === 0) throw rejection(code);
      state.freeBytes -= taken;
      state.written += Buffer.from(bytes.subarray(0, taken)).toString();
      return taken;
    },
    clock: {
      after(ms, run) {
        const timer = { ms, run };
        timers.push(timer);
        return { cancel: () => void timers.splice(timers.indexOf(timer), 1) };
      },
    },
    onLost: (lines, reason) => output.write(`${lines} lost: ${reason}\n`),
  });
  /** Runs the waiting retry, and returns the pause before it. */
  const next = () => {
    const timer = timers.shift();
    timer?.run();
    return timer?.ms;
  };
  return { output, state, timers, next };
}

describe("a log whose destination fails", () => {
  test("keeps lines in memory and writes them later, complete and in order", () => {
    const { output, state, next } = outputOver(8);
    for (const line of ["first\n", "second\n", "third\n"]) output.write(line);
    expect(state.written).toBe("first\nse");
    next();
    state.freeBytes = Infinity;
    next();
    expect(state.written).toBe("first\nsecond\nthird\n");
    output.write("fourth\n");
    expect(state.written).toContain("fourth\n");
    expect(output.lostLines()).toBe(0);
  });

  test("counts lines beyond its memory, and reports their number when it works again", () => {
    const { output, state, next } = outputOver(0);
    const line = `${"x".repeat(1_023)}\n`;
    for (let count = 0; count < 1_000; count++) output.write(line);
    const kept = 1_000 - output.lostLines();
    expect(kept).toBe(256);
    state.freeBytes = Infinity;
    next();
    output.write("later\n");
    expect(state.written).toBe(`${line.repeat(kept)}744 lost: ENOSPC: refused\nlater\n`);
    expect(output.lostLines()).toBe(744);
  });

  test("does not retry at each line, and retries less and less often", () => {
    const { output, state, timers, next } = outputOver(0);
    for (let count = 0; count < 100; count++) output.write("x\n");
    expect(state.tries).toBe(1);
    const pauses = Array.from({ length: 12 }, next);
    expect(pauses.slice(0, 3)).toEqual([10, 20, 40]);
    expect(pauses.at(-1)).toBe(1_000);
    expect(timers).toHaveLength(1);
  });

  test("delays the end of the process only for a slow reader, and briefly", () => {
    const full = outputOver(0);
    full.output.write("x\n");
    full.output.flush();
    expect(full.state.tries).toBe(2);
    const slow = outputOver(0, "EAGAIN");
    slow.output.write("x\n");
    slow.output.flush();
    expect(slow.state.tries).toBe(51);
    slow.state.freeBytes = Infinity;
    slow.output.flush();
    expect(slow.state.written).toBe("x\n");
  });
});
