/** Operations on one sandbox that meet each other, or a catalog that cannot be written. */
import { rm } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import {
  AppError,
  type DriverSnapshot,
  type RunSandboxRequest,
  type RuntimeDriver,
  type SandboxRequest,
} from "../../../../../../src/domain/index.ts";
import { FakeDriver, startNode, startWithSandbox } from "../../../../../support/snapshot-node.ts";
import { steppedClock } from "../../../../../support/stepped-clock.ts";

let setup: Awaited<ReturnType<typeof startWithSandbox>>;
let sandboxes: typeof setup.node.sandboxes;
beforeEach(async () => {
  setup = await startWithSandbox("sb-1");
  sandboxes = setup.node.sandboxes;
  const { dir } = setup;
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
});

/** Starts the next daemon, with some methods of its driver replaced. */
async function restart(
  change: (driver: RuntimeDriver) => Partial<RuntimeDriver> = () => ({}),
  options: Parameters<typeof startNode>[3] = {},
): Promise<void> {
  const driver = FakeDriver.prototype.asDriver.call(setup.fake);
  setup.fake.asDriver = () => ({ ...driver, ...change(driver) });
  setup.node = await startNode(setup.catalog, setup.fake, setup.dir, options);
  sandboxes = setup.node.sandboxes;
}

const run = (sandbox_id: string, more: Partial<RunSandboxRequest> = {}) => {
  const request = { template_id: "tpl-1", sandbox_id, ...more };
  const snapshot = { templateId: "tpl-1", dir: "template" } as DriverSnapshot;
  return sandboxes.run({
    request,
    templateId: "tpl-1",
    effective: request as SandboxRequest,
    snapshot,
  });
};
const get = (id: string) => sandboxes.list([id])[0];
const readRow = (id: string) => setup.catalog.table("sandbox").get(id);
const OTHER_CALLER = { actor: "token:other", token_id: "other" };

/** `wait` blocks until `open` is called. */
function barrier() {
  let [open, reach] = [(): void => undefined, (): void => undefined];
  const opened = new Promise<void>((resolve) => (open = resolve));
  const reached = new Promise<void>((resolve) => (reach = resolve));
  const wait = () => {
    reach();
    return opened;
  };
  return { open, reached, wait };
}

/** @returns a function that frees the disk */
function fillDisk(): () => void {
  const error = new AppError("catalog_degraded", "no space left on device");
  const merge = vi.spyOn(setup.catalog, "merge").mockRejectedValue(error);
  return () => merge.mockRestore();
}

async function expectGone(id: string): Promise<void> {
  expect([get(id), await readRow(id)]).toEqual([undefined, undefined]);
  expect(setup.fake.sandboxes.has(id)).toBe(false);
  expect(setup.node.refs.active({ sandboxId: id })).toEqual([]);
}

describe("a stop", () => {
  it("waits for a pause that is under way", async () => {
    const pausing = sandboxes.lifecycle.pause("sb-1", {});
    await expect(sandboxes.stop("sb-1", {})).rejects.toThrow("is PAUSED, not RUNNING");
    expect(await pausing).toMatchObject({ status: "PAUSED" });
  });

  it("keeps its guest from being saved or moved, until the stop has ended", async () => {
    const { open, reached, wait } = barrier();
    await restart(({ capabilities }) => ({
      capabilities: { ...capabilities, guestAccess: true },
      guest: () => wait().then(() => Promise.reject(new Error("the guest is silent"))),
    }));
    const stopping = sandboxes.stop("sb-1", {});
    await reached;
    await expect(sandboxes.lifecycle.pause("sb-1", {})).rejects.toThrow("is being stopped");
    await expect(sandboxes.fork("sb-1", {})).rejects.toThrow("is being stopped");
    expect(() => sandboxes.handOver.read("sb-1")).toThrow("is being stopped");
    open();
    await expect(stopping).rejects.toThrow("the guest is silent");
    expect(await sandboxes.lifecycle.pause("sb-1", {})).toMatchObject({ status: "PAUSED" });
  });
});

describe("a deletion during a start", () => {
  it("aborts the start with an error that no scheduler repeats, and is recorded", async () => {
    const { reached, wait } = barrier();
    await restart(() => ({
      restore: (_input, options) =>
        new Promise((_resolve, reject) => {
          options?.signal?.addEventListener("abort", () => reject(new AppError("restore_failed")));
          void wait();
        }),
    }));
    const refused = expect(run("new")).rejects.toMatchObject({ code: "sandbox_not_found" });
    await reached;
    await sandboxes.remove("new", "ops");
    await refused;
    await expectGone("new");
    expect(sandboxes.ended()).toMatchObject([{ end: { detail: "deleted by ops" } }]);
  });

  it("is final at every moment of the start, even if the driver ignores the abort", async () => {
    const seen = new Set<string | undefined>();
    for (let turns = 0; !seen.has("RUNNING"); turns++) {
      const started = run("new").catch(() => undefined);
      for (let turn = 0; turn < turns; turn++) await (turn % 50 === 49 ? nextTurn() : undefined);
      seen.add(get("new")?.status);
      if (get("new") === undefined) await started;
      await Promise.all([sandboxes.remove("new"), started]);
      await expectGone("new");
    }
    expect(seen).toContain("STARTING");
  });

  it("removes only that copy of a fork", async () => {
    const { reached, wait, open } = barrier();
    await restart((driver) => ({ fork: (input) => wait().then(() => driver.fork(input)) }));
    const forked = sandboxes.fork("sb-1", { count: 2 });
    await reached;
    const { sandbox_id: id } = sandboxes.list().find(({ status }) => status === "STARTING")!;
    const removed = sandboxes.remove(id);
    open();
    const results = (await forked).map(({ error, sandbox }) => error?.code ?? sandbox?.status);
    expect(results.sort()).toEqual(["RUNNING", "sandbox_not_found"]);
    await removed;
    await expectGone(id);
  });
});

it("a timeout that is set during the start applies afterwards", async () => {
  const { reached, wait, open } = barrier();
  await restart((driver) => ({ restore: (input) => wait().then(() => driver.restore(input)) }));
  const started = run("new", { timeout_s: 60 });
  await reached;
  const changed = sandboxes.lifecycle.setTimeout("new", { timeout_s: null });
  open();
  await Promise.all([started, changed]);
  expect(await readRow("new")).not.toHaveProperty("end_at");
});

describe("the exit of a process is noticed without a refresh", () => {
  let reportExit: (sandboxId: string, pid: number) => void;
  const exited = (sandboxId: string) => {
    reportExit(sandboxId, 7);
    return { sandboxId, templateId: "tpl-1", pid: 7, ports: {}, timings: {} };
  };
  beforeEach(() =>
    restart(() => ({
      watchExits: (listener) => void (reportExit = listener),
      restore: async ({ sandboxId }) => exited(sandboxId),
      fork: async ({ copies }) => copies.map(({ sandboxId }) => exited(sandboxId)),
    })),
  );

  it("during a start and a fork", async () => {
    await Promise.all([run("new"), sandboxes.fork("sb-1", {})]);
    const statuses = () => sandboxes.list().map(({ status }) => status);
    await expect.poll(() => statuses().sort()).toEqual(["RUNNING", "STOPPED", "STOPPED"]);
  });

  it("during an arrival", async () => {
    const { handOver } = sandboxes;
    const row = { ...handOver.read("sb-1"), info: { ...get("sb-1")!, sandbox_id: "new" } };
    handOver.expect(row.info);
    const options = { resumed: exited("new"), local: [], signal: new AbortController().signal };
    await handOver.lock("new", () => handOver.adopt(row, options));
    await expect.poll(() => get("new")?.status).toBe("STOPPED");
  });
});

describe("issuing tokens", () => {
  it("never undoes a change that is being stored, and is stored itself", async () => {
    for (let turns = 0; turns < 10; turns++) {
      const changed = sandboxes.lifecycle.setTimeout("sb-1", { timeout_s: 1_000 + turns });
      for (let turn = 0; turn < turns; turn++) await Promise.resolve();
      const tokens = await sandboxes.tokens("sb-1", { actor: `caller-${turns}` });
      const { end_at } = await changed;
      await sandboxes.close();
      await restart();
      expect(get("sb-1")).toMatchObject({ end_at });
      expect(sandboxes.heldTokens("sb-1")).toContainEqual(tokens);
    }
    await sandboxes.close();
  });

  it("never brings back the row of a deleted sandbox", async () => {
    for (let turns = 0; turns < 20; turns++) {
      await run("new");
      const removed = sandboxes.remove("new");
      for (let turn = 0; turn < turns; turn++) await Promise.resolve();
      await Promise.allSettled([sandboxes.tokens("new", OTHER_CALLER), removed]);
      await expectGone("new");
    }
  });

  it("does not wait for a long operation", async () => {
    const { reached, wait, open } = barrier();
    setup.fake.before = wait;
    const paused = sandboxes.lifecycle.pause("sb-1", {});
    await reached;
    expect(await sandboxes.tokens("sb-1", OTHER_CALLER)).toHaveProperty("envd");
    open();
    await paused;
  });
});

describe("while the catalog cannot be written", () => {
  it.each([
    ["the next refresh", () => sandboxes.refresh()],
    ["the next daemon", () => restart()],
  ])("a deletion succeeds, and %s removes the row", async (_who, finish) => {
    const free = fillDisk();
    await sandboxes.remove("sb-1");
    expect([sandboxes.list(), setup.fake.sandboxes.size]).toEqual([[], 0]);
    free();
    await finish();
    await expectGone("sb-1");
    expect(sandboxes.ended()).toMatchObject([{ sandbox_id: "sb-1" }]);
  });

  it("a deleted sandbox frees its id, and its late removal spares the new sandbox", async () => {
    const free = fillDisk();
    await sandboxes.remove("sb-1");
    free();
    await run("sb-1", { name: "second" });
    await sandboxes.refresh();
    expect(await readRow("sb-1")).toMatchObject({ name: "second", status: "RUNNING" });
    expect(setup.node.refs.active()).toHaveLength(1);
  });

  it("a pause takes effect, and its row follows", async () => {
    const free = fillDisk();
    await sandboxes.lifecycle.pause("sb-1", {});
    free();
    await sandboxes.refresh();
    expect(await readRow("sb-1")).toMatchObject({ status: "PAUSED" });
  });

  it("changes that only the row would hold are refused, and leave nothing behind", async () => {
    const describe = () => [sandboxes.list(), sandboxes.handOver.read("sb-1")];
    const before = describe();
    const free = fillDisk();
    const results = await Promise.allSettled([
      sandboxes.lifecycle.setTimeout("sb-1", { timeout_s: 5 }),
      sandboxes.update("sb-1", () => ({ fields: {}, spec: {} })),
      sandboxes.tokens("sb-1", OTHER_CALLER),
      sandboxes.tokens("sb-1", OTHER_CALLER),
      sandboxes.fork("sb-1", { count: 2 }),
      run("new"),
    ]);
    expect(results).toMatchObject(Array(6).fill({ reason: { code: "catalog_degraded" } }));
    expect(describe()).toEqual(before);
    free();
    await run("new");
  });
});

it("a sandbox that cannot be recovered keeps no other sandbox from being recovered", async () => {
  await run("whole");
  setup.fake.sandboxes.delete("sb-1");
  await restart(() => ({ remove: () => Promise.reject(new Error("EIO: i/o error")) }));
  await sandboxes.refresh();
  expect([get("sb-1")?.status, get("whole")?.status]).toEqual(["STOPPED", "RUNNING"]);
});

it("a paused sandbox shows the driver's note about its files until they are repaired", async () => {
  await sandboxes.lifecycle.pause("sb-1", {});
  const whole = setup.fake.paused.get("sb-1")!;
  setup.fake.paused.set("sb-1", { ...whole, note: "disk.qcow2 is missing" });
  await restart();
  expect(get("sb-1")).toMatchObject({ status: "PAUSED", note: "disk.qcow2 is missing" });
  setup.fake.paused.set("sb-1", whole);
  await sandboxes.refresh();
  expect(get("sb-1")).not.toHaveProperty("note");
});

it("a deadline may be months away, and does not move when the host's clock is set", async () => {
  const DAY_MS = 24 * 3_600_000;
  const clock = steppedClock();
  let skewMs = 0;
  const after = vi.fn(clock.after.bind(clock));
  await restart(undefined, { sandboxClock: { ...clock, after, now: () => clock.now() + skewMs } });
  await run("new", { timeout_s: (90 * DAY_MS) / 1_000 });
  skewMs = 100 * DAY_MS;
  await sandboxes.update("new", ({ spec }) => ({ fields: {}, spec: { ...spec, labels: {} } }));
  for (let day = 0; day < 90; day++) {
    expect(get("new")).toBeDefined();
    clock.advance(DAY_MS);
    await nextTurn();
  }
  await expect.poll(() => get("new")).toBeUndefined();
  expect(Math.max(...after.mock.calls.map(([ms]) => ms))).toBeLessThan(2 ** 31);
});
