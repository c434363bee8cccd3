/** Guests whose programs log random values all the time (random-log/main.c). */
import { mkdirSync } from "node:fs";
import { join, relative } from "node:path";
import { afterAll, afterEach, beforeAll, expect } from "vitest";
import { SHIPPED, SOURCES, compile } from "../../../scripts/lib/native.mjs";
import { HOST_ARCHITECTURE } from "../../../src/system/architecture.ts";
import { webGuest } from "../../support/guest.ts";
import { Guests, shell } from "./guests.ts";

export const LOGS = "/dev/shm";
const WEB = "httpd -p 80 -h /srv";

/** Boots a template with one logging program for each processor. */
export function bootRandomGuests({ cpus = 1, architecture = HOST_ARCHITECTURE } = {}): Guests {
  const loggers = Array.from({ length: cpus }, (_, at) => `/bin/random-log ${LOGS}/log-${at} &`);
  const args = [`${loggers.join(" ")} ${WEB}; wait`];
  const guest = { command: ["/bin/sh", "-c"], args, cpuMillis: cpus * 1_000, architecture };
  const on = new Guests(webGuest(guest));
  beforeAll(() => {
    const bin = join(on.short, "tree/bin");
    mkdirSync(bin, { recursive: true });
    const like = Object.values(SHIPPED).find(
      (one) => one.folder === "guest/run-command" && one.architecture === architecture,
    )!;
    const folder = relative(SOURCES, join(import.meta.dirname, "random-log"));
    compile({ ...like, folder }, join(bin, "random-log"));
    return on.start();
  });
  afterEach(() => on.clear());
  afterAll(() => on.end());
  return on;
}

/** The time in nanoseconds before each value was drawn, by the value. */
export type RandomLog = ReadonlyMap<string, number>;

/** Reads what the programs have logged, after they have run for a further moment. */
export async function readLog(on: Guests, sandboxId: string, name = "log-*"): Promise<RandomLog> {
  const size = `$(cat ${LOGS}/${name} | wc -c)`;
  const grow = `end=$((${size} + 2000)); until [ ${size} -gt $end ]; do sleep 0.05; done`;
  const copy = `cat ${LOGS}/${name} > /dev/copy; cat /dev/copy`;
  const lines = (await shell(on.driver, sandboxId, `${grow}; ${copy}`)).matchAll(
    /^(\d+) (\w+)\n/gm,
  );
  return new Map([...lines].map(([, time, value]) => [value!, Number(time)]));
}

/**
 * Two guests with a common past have equal lines up to their save. An equal value with another time
 * was drawn by both of them afterwards.
 */
export function expectNoRepeats(logs: readonly RandomLog[]): void {
  for (const [at, one] of logs.entries()) {
    for (const other of logs.slice(at + 1)) {
      const shared = [...one].filter(([value]) => other.has(value));
      expect(shared.length, "values of the common past").toBeGreaterThan(0);
      expect(shared.length, "values of the common past").toBeLessThan(one.size);
      const repeats = shared.filter(([value, time]) => other.get(value) !== time);
      expect(repeats.length, "repeated values").toBe(0);
    }
  }
}

export const readLogs = (on: Guests, ...ids: string[]): Promise<RandomLog[]> =>
  Promise.all(ids.map((id) => readLog(on, id)));
