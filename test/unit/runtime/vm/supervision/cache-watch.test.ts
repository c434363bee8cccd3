/** Counts the requests that guests and their VMs get for their caches, because each is a wake. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { writeVmRecord } from "../../../../../src/runtime/vm/folders/vm-folder.ts";
import {
  CacheWatch,
  type CacheWatchDeps,
} from "../../../../../src/runtime/vm/supervision/cache-watch.ts";
import { recordingLog } from "../../../../support/source-ports.ts";
import { steppedClock } from "../../../../support/stepped-clock.ts";
import { waitFor } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

const MIB = 2 ** 20;
const PAGE_BYTES = 4_096;
const MINUTE_MS = 60_000;
const STEP_MS = 5_000;

/** Has the kernel's files and the VM's counter that a `CacheWatch` uses. */
class IdleGuest {
  requests = 0;
  cachedBytes: number;
  readonly #readBytes: number;
  readonly isOpen = true;
  readonly unusedMs = Infinity;
  readonly transferredBytes = 0;

  constructor(readBytes: number) {
    this.cachedBytes = this.#readBytes = readBytes;
  }

  async countDriveBytes(): Promise<number> {
    this.requests++;
    return this.#readBytes;
  }

  probe = <T>(work: () => T): T => work();

  open(...fields: unknown[]) {
    this.requests++;
    const path = String(fields.at(-1));
    const text =
      `nr_inactive_file ${this.cachedBytes / PAGE_BYTES}\n` +
      `pgsteal_file ${(this.#readBytes - this.cachedBytes) / PAGE_BYTES}\n`;
    const result = { bytes: Buffer.from(path === "/proc/vmstat" ? text : ""), end: { error: 0 } };
    const feed = async ([value]: Buffer[]) => {
      if (path.endsWith("memory.reclaim")) this.cachedBytes -= Number(String(value));
      else this.cachedBytes = 0;
      return result;
    };
    return { collect: async () => result, feed };
  }
}

/** The VM's process is a real process that does nothing. */
async function watch(readMib: number) {
  const dir = mkdtempSync(join(tmpdir(), "tc-cache-watch-"));
  const program = spawn("cat");
  onTestFinished(() => {
    program.kill();
    rmSync(dir, { recursive: true });
  });
  await once(program, "spawn");
  const pid = program.pid!;
  const versions = { guest_image_version: "", agent_version: "", kernel_version: "", extra: {} };
  const machine = { memoryMib: 512, cpus: 1, cpu: "max", volumeDrives: [] };
  await writeVmRecord(dir, {
    process: { pid, startTicks: "1" },
    sandbox: { sandboxId: "one", templateId: "tpl", pid, ports: {}, timings: {} },
    origin: { ...machine, hasBalloon: true, diskBytes: 1, rootfsPath: "none", versions },
  });
  const clock = steppedClock();
  const guest = Object.assign(new IdleGuest(readMib * MIB), { clock });
  const running = {
    known: () => ["one"],
    get: () => ({ pid }),
    connectedVm: () => guest,
    folder: () => dir,
    isBusy: () => false,
    health: { isKeptSuspended: () => false },
  };
  const agents = { findReady: async () => guest };
  const deps = { running, agents, clock, log: recordingLog(), queues: createQueues(clock) };
  const caches = new CacheWatch(deps as unknown as CacheWatchDeps);
  onTestFinished(() => caches.close());
  const advance = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      clock.advance(STEP_MS);
      await nextTurn();
    }
  };
  caches.schedule();
  await advance(STEP_MS);
  await waitFor(() => guest.requests > 0);
  return { guest, caches, advance };
}

test("a guest that has never worked is asked once, and not again as the host fills", async () => {
  const { guest, caches, advance } = await watch(0);
  await advance(30 * MINUTE_MS);
  caches.setPressure(1);
  await advance(MINUTE_MS);
  expect(guest.requests).toBe(1);
});

test("an idle guest gets no more requests once it has returned its cache", async () => {
  const { guest, caches, advance } = await watch(256);
  await advance(3 * STEP_MS);
  expect(guest.cachedBytes).toBe(256 * MIB);
  await advance(MINUTE_MS);
  expect(guest.cachedBytes).toBeLessThan(8 * MIB);
  guest.requests = 0;
  await advance(30 * MINUTE_MS);
  caches.setPressure(1);
  await advance(MINUTE_MS);
  expect(guest.requests).toBe(0);
});
