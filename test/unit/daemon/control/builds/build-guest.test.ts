/** Guests of builds count in the memory that the node has for guests. */
import { expect, test } from "vitest";
import { MemoryAdmission } from "../../../../../src/daemon/control/sandboxes/admission/memory-admission.ts";
import { BuildDisks } from "../../../../../src/daemon/control/builds/build-disks.ts";
import {
  BuildGuest,
  type GuestDeps,
} from "../../../../../src/daemon/control/builds/build-guest.ts";
import type { StepResult } from "../../../../../src/daemon/control/builds/step-cache.ts";
import {
  LIMITS,
  toCapabilities,
  type GuestAccess,
  type RuntimeDriver,
} from "../../../../../src/domain/index.ts";

const MEBIBYTE = 1_048_576;
const NEED = LIMITS.buildMemoryBytes / MEBIBYTE;

/** A node with that much free memory, whose guests take what `host.used` says. */
function nodeWith(freeMib: number, memoryMib = 2_000) {
  const host = { used: 0, running: [] as string[] };
  const memory = new MemoryAdmission({
    nodeId: "a",
    reserveBytes: 0,
    available: async () => (freeMib - host.used) * MEBIBYTE,
    clock: { monotonic: () => 0 },
  });
  const driver: Partial<RuntimeDriver> = {
    capabilities: toCapabilities(["buildSteps"]),
    name: "qemu",
    async restore({ sandboxId }) {
      host.running.push(sandboxId);
      return { sandboxId, ports: {} } as Awaited<ReturnType<RuntimeDriver["restore"]>>;
    },
    guest: async () => ({}) as GuestAccess,
    measure: async () => ({ diskBytes: 0, ownMemoryBytes: host.used * MEBIBYTE }),
    async remove(id) {
      host.running = host.running.filter((one) => one !== id);
      host.used = 0;
    },
  };
  const deps = {
    driver,
    memory,
    guest: { memoryMib },
    sandboxesDir: "/sandboxes",
    buildDisks: new BuildDisks(driver),
    buildEgress: new Map(),
    owner: { jobId: "job", project: undefined },
    cache: { allocate: () => ({ id: "x", dir: "/x" }) },
    signal: new AbortController().signal,
  } as unknown as GuestDeps;
  const start = (key = "base") => BuildGuest.start(deps, { key } as StepResult);
  const free = async () => Math.round((await memory.free()) / MEBIBYTE);
  return { host, memory, start, free };
}

test("a build needs memory, and says so before its guest starts", async () => {
  const { host, start } = nodeWith(NEED - 1);
  await expect(start()).rejects.toMatchObject({
    code: "no_capacity",
    message:
      "node a has no memory for the guest of a build: about 256 MiB are needed, and 255 MiB are free",
  });
  expect(host.running).toEqual([]);
});

test("sandboxes get what a running build leaves, and all of it after its end", async () => {
  const { host, memory, start, free } = nodeWith(NEED + 10);
  const guest = await start();
  expect(host.running).toHaveLength(1);
  expect(await free()).toBe(10);
  await expect(memory.reserve("tpl-1")).rejects.toMatchObject({ code: "no_capacity" });
  // The host lacks the memory that the guest has taken, so this is not held a second time.
  host.used = 100;
  expect(await free()).toBe(10);
  host.used = NEED + 4;
  expect(await free()).toBe(6);
  await guest.end();
  expect([host.running, await free()]).toEqual([[], NEED + 10]);
});

test("the next build on the same state needs what the last one has taken", async () => {
  const { host, start, free } = nodeWith(1_000);
  const guest = await start();
  host.used = 700;
  await guest.end();
  const again = await start();
  expect(await free()).toBe(300);
  await expect(start()).rejects.toThrow("about 700 MiB are needed, and 300 MiB are free");
  await start("other");
  await again.end();
});

test("a small guest needs no more than its size", async () => {
  const { start, free } = nodeWith(200, 128);
  await start();
  expect(await free()).toBe(72);
});

test("a guest that does not start gives its memory back", async () => {
  const { host, memory, free } = nodeWith(1_000);
  const failing = { restore: () => Promise.reject(new Error("no")), remove: async () => undefined };
  const deps = {
    driver: { capabilities: toCapabilities(["buildSteps"]), ...failing },
    memory,
    guest: { memoryMib: 512 },
    owner: { jobId: "job", project: undefined },
    cache: { allocate: () => ({ id: "x", dir: "/x" }) },
    sandboxesDir: "/sandboxes",
    signal: new AbortController().signal,
    buildDisks: new BuildDisks({}),
  } as unknown as GuestDeps;
  await expect(BuildGuest.start(deps, { key: "k" } as StepResult)).rejects.toThrow(/^no$/);
  expect([host.running, await free()]).toEqual([[], 1_000]);
});
