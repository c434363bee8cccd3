// Loaded into a daemon with `--import`: finds the longest time for which its event loop stood
// still. On PROBE_SIGNAL it writes that to `PID.json` in STALL_PROBE_DIR, and starts anew.
// With `?waits` after its URL, it costs nothing until the first signal.
import { openSync, readSync, renameSync, writeFileSync } from "node:fs";
import { isMainThread } from "node:worker_threads";
import { PROBE_SIGNAL } from "../lib/probe-signal.mjs";

const TICK_MS = 4;

function watch() {
  const schedstat = openSync("/proc/thread-self/schedstat", "r");
  const bytes = Buffer.alloc(64);
  /**
   * Reads the clock, and two times that other programs don't prolong: this thread's processor time,
   * and the clock without the thread's waits for a free core.
   */
  const read = () => {
    const text = bytes.toString("latin1", 0, readSync(schedstat, bytes, 0, bytes.length, 0));
    const [workMs, queuedMs] = text.split(" ").map((nanoseconds) => Number(nanoseconds) / 1e6);
    const wallMs = performance.now();
    return { wallMs, workMs, ownMs: wallMs - queuedMs };
  };
  let last = read();
  let longest = { wallMs: 0, workMs: 0, ownMs: 0 };
  const tick = () => {
    const now = read();
    for (const key in now) longest[key] = Math.max(longest[key], now[key] - last[key]);
    last = now;
  };
  const startTicks = () => setInterval(tick, TICK_MS).unref();
  let ticks = import.meta.url.endsWith("?waits") ? undefined : startTicks();
  process.on(PROBE_SIGNAL, () => {
    ticks ??= startTicks();
    tick();
    const path = `${process.env.STALL_PROBE_DIR}/${process.pid}.json`;
    writeFileSync(`${path}.new`, JSON.stringify({ stall: longest, now: last }));
    renameSync(`${path}.new`, path);
    longest = { wallMs: 0, workMs: 0, ownMs: 0 };
    last = read();
  });
}

if (isMainThread) watch();
