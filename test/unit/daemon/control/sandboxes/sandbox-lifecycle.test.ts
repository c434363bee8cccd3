/** How long sandboxes live, and what stays of them. */
import { rm } from "node:fs/promises";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { toRunRequest } from "../../../../../src/daemon/http/e2b/create-request.ts";
import type {
  AppError,
  DriverSnapshot,
  RunSandboxRequest,
  SandboxRequest,
} from "../../../../../src/domain/index.ts";
import { startNode, startWithSandbox } from "../../../../support/snapshot-node.ts";

let setup: Awaited<ReturnType<typeof startWithSandbox>>;
beforeEach(async () => {
  setup = await startWithSandbox("sb-1");
  const { dir } = setup;
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
});

const run = (request: Partial<RunSandboxRequest>) => {
  const requested = { template_id: "tpl-1", ...request };
  const snapshot = { templateId: "tpl-1", dir: "template" } as DriverSnapshot;
  const { sandboxes } = setup.node;
  return sandboxes.run({
    request: requested,
    templateId: "tpl-1",
    effective: requested as SandboxRequest,
    snapshot,
  });
};
const restart = () => startNode(setup.catalog, setup.fake, setup.dir);

describe("a sandbox with a timeout", () => {
  it("ends when its time is over, and its record says so", async () => {
    const { sandboxes } = setup.node;
    const began = Date.now();
    const { end_at } = await run({ sandbox_id: "short", timeout_s: 1, name: "brief" });
    expect(Date.parse(end_at!) - began).toBeGreaterThanOrEqual(1_000);
    await expect.poll(() => sandboxes.ended().length).toBe(1);
    const [ended] = sandboxes.ended();
    expect(ended).toMatchObject({ sandbox_id: "short", name: "brief", status: "DELETED" });
    expect(ended!.end).toMatchObject({ reason: "timed_out" });
    expect(setup.fake.sandboxes.has("short")).toBe(false);
    // The deletion takes effect before its ref is written.
    await expect.poll(() => setup.node.refs.active()).toMatchObject([{ sandbox_id: "sb-1" }]);
  });

  it("can get more or less time, or none", async () => {
    const { sandboxes } = setup.node;
    await run({ sandbox_id: "short", timeout_s: 60 });
    const later = await sandboxes.lifecycle.setTimeout("short", {
      timeout_s: 90,
      extend_only: true,
    });
    const same = await sandboxes.lifecycle.setTimeout("short", {
      timeout_s: 30,
      extend_only: true,
    });
    expect(same.end_at).toBe(later.end_at);
    const never = await sandboxes.lifecycle.setTimeout("short", { timeout_s: null });
    expect(never).not.toHaveProperty("end_at");
    const still = await sandboxes.lifecycle.setTimeout("short", {
      timeout_s: 5,
      extend_only: true,
    });
    expect(still).not.toHaveProperty("end_at");
    await sandboxes.lifecycle.setTimeout("short", { timeout_s: 0 });
    await expect.poll(() => sandboxes.ended().length).toBe(1);
  });

  it("ends right after the next start of the daemon if its time was over before", async () => {
    await run({ sandbox_id: "short", timeout_s: 1 });
    await run({ sandbox_id: "long", timeout_s: 3_600 });
    await setup.node.sandboxes.close();
    const { end_at = "" } = setup.node.sandboxes.list().find((one) => one.timeout_s === 1)!;
    await expect.poll(() => Date.now()).toBeGreaterThan(Date.parse(end_at) + 50);
    expect(setup.fake.sandboxes.has("short")).toBe(true);
    const again = await restart();
    await expect.poll(() => again.sandboxes.ended().length).toBe(1);
    const left = again.sandboxes.list().map(({ sandbox_id }) => sandbox_id);
    expect(left.sort()).toEqual(["long", "sb-1"]);
  });
});

describe("the catalog", () => {
  /** Counts the batches of the work, and of what it has left to the background. */
  async function countBatches(work: () => Promise<unknown>): Promise<number> {
    const { catalog } = setup;
    await catalog.merge([], { sync: false });
    const before = catalog.stats().batches;
    await work();
    await catalog.merge([], { sync: false });
    return catalog.stats().batches - before;
  }
  const countPublished = () => [...setup.catalog.list("refs", { id: "tpl-1" })][0]?.value?.count;

  it("gets two batches for a start, and two for a deletion", async () => {
    expect(await countBatches(() => run({ sandbox_id: "one" }))).toBe(2);
    expect(countPublished()).toBe(2);
    expect(await countBatches(() => setup.node.sandboxes.remove("one"))).toBe(2);
    expect(countPublished()).toBe(1);
  });

  it("gets at most three batches for twenty starts at once, and has their count", async () => {
    const ids = Array.from({ length: 20 }, (_, index) => `burst-${index}`);
    const batches = await countBatches(async () => {
      await Promise.all(ids.map((sandbox_id) => run({ sandbox_id })));
      await expect.poll(countPublished).toBe(21);
    });
    expect(batches).toBeLessThanOrEqual(3);
  });

  it("has the end of a sandbox before its deletion begins, because no file has the exit code", async () => {
    await run({ sandbox_id: "one", delete_when: "stopped" });
    setup.fake.sandboxes.delete("one");
    await setup.node.sandboxes.refresh();
    expect(await setup.catalog.table("sandbox").get("one")).toMatchObject({ status: "STOPPED" });
  });
});

describe("a sandbox whose pause the driver has completed without reporting it", () => {
  it("is found paused and not stopped, which would drop its memory", async () => {
    await run({ sandbox_id: "one", delete_when: "stopped" });
    await setup.fake.asDriver().pause({ sandboxId: "one" });
    await setup.node.sandboxes.refresh();
    expect(setup.node.sandboxes.list(["one"])).toMatchObject([{ status: "PAUSED" }]);
  });
});

describe("a sandbox's name", () => {
  it("follows a change, is free afterwards, and finds the latest deleted sandbox", async () => {
    const { sandboxes } = setup.node;
    await run({ sandbox_id: "first", name: "old" });
    await sandboxes.changeSettings("first", { name: "new" });
    expect([sandboxes.find("old"), sandboxes.find("new")?.sandbox_id]).toEqual([
      undefined,
      "first",
    ]);
    await run({ sandbox_id: "second", name: "old" });
    await expect(run({ sandbox_id: "third", name: "new" })).rejects.toThrow("already exists");
    expect(sandboxes.countVcpus()).toBe(
      sandboxes.list().reduce((sum, { cpu_count = 1 }) => sum + cpu_count, 0),
    );
    await sandboxes.remove("new");
    expect([sandboxes.find("new"), sandboxes.find("first")]).toEqual([undefined, undefined]);
    expect(sandboxes.findEnded("new")?.sandbox_id).toBe("first");
    expect((await restart()).sandboxes.findEnded("new")?.sandbox_id).toBe("first");
    await run({ sandbox_id: "first" });
    expect(sandboxes.findEnded("first")).toBeUndefined();
  });
});

/** Holds the driver's next step until `end` is called. */
function blockStep(): { begun: Promise<void>; end: () => void } {
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => (end = resolve));
  const begun = new Promise<void>((resolve) => {
    setup.fake.before = () => {
      resolve();
      return held;
    };
  });
  return { begun, end };
}

describe("a paused sandbox", () => {
  const getStatus = (node: { sandboxes: typeof setup.node.sandboxes }, id = "sb-1") =>
    node.sandboxes.list().find(({ sandbox_id }) => sandbox_id === id)?.status;

  it("has no end, and gets its time again when it is resumed once by two requests", async () => {
    const { sandboxes, refs } = setup.node;
    await run({ sandbox_id: "short", timeout_s: 1, on_timeout: "pause", auto_resume: true });
    await expect.poll(() => getStatus(setup.node, "short")).toBe("PAUSED");
    const paused = sandboxes.list().find(({ sandbox_id }) => sandbox_id === "short")!;
    expect(paused).not.toHaveProperty("end_at");
    expect(refs.active({ sandboxId: "short" })).toHaveLength(1);
    await sandboxes.refresh();
    await sandboxes.lifecycle.setTimeout("short", { timeout_s: 600 });
    const woken = await Promise.all([
      sandboxes.lifecycle.resume("short", {}),
      sandboxes.lifecycle.resume("short", {}),
    ]);
    expect(woken.map(({ resumed }) => resumed)).toEqual([true, false]);
    const { end_at = "", status } = woken[1].sandbox;
    expect(status).toBe("RUNNING");
    expect(Date.parse(end_at) - Date.now()).toBeGreaterThan(590_000);
    const longer = await sandboxes.lifecycle.resume("short", { timeout_s: 5 });
    expect(longer.sandbox.end_at).toBe(end_at);
    // A request to end it now does not shorten its next run.
    await sandboxes.lifecycle.setTimeout("short", { timeout_s: 0 });
    await expect.poll(() => getStatus(setup.node, "short")).toBe("PAUSED");
    await sandboxes.wake("short");
    const next = sandboxes.list().find(({ sandbox_id }) => sandbox_id === "short")!;
    expect(Date.parse(next.end_at!) - Date.now()).toBeGreaterThan(590_000);
  });

  it("runs for at least five minutes after a request has resumed it for E2B", async () => {
    const { sandboxes } = setup.node;
    const body = { templateID: "web", autoPause: true, autoResume: { enabled: true } };
    const { template_id: _id, ...request } = toRunRequest({ ...body, timeout: 1 }, "web");
    await run({ ...request, sandbox_id: "short" });
    await expect.poll(() => getStatus(setup.node, "short")).toBe("PAUSED");
    await sandboxes.wake("short");
    const { end_at = "" } = sandboxes.list().find(({ sandbox_id }) => sandbox_id === "short")!;
    expect(Date.parse(end_at) - Date.now()).toBeGreaterThan(280_000);
    expect(toRunRequest({ ...body, timeout: 900 }, "web").auto_resume_timeout_s).toBe(900);
  });

  it("refuses what needs a running one, and wakes by itself only if it may", async () => {
    const { sandboxes } = setup.node;
    await sandboxes.lifecycle.pause("sb-1", {});
    await expect(sandboxes.lifecycle.pause("sb-1", {})).rejects.toMatchObject({
      code: "wrong_status",
    });
    expect(() => sandboxes.running("sb-1")).toThrow("is PAUSED, not RUNNING: resume it first");
    await sandboxes.wake("sb-1");
    expect(getStatus(setup.node)).toBe("PAUSED");
    await run({ sandbox_id: "sb-2", name: "sleeper", auto_resume: true });
    await sandboxes.lifecycle.pause("sb-2", {});
    await Promise.all([sandboxes.wake("sleeper"), sandboxes.wake("sleeper")]);
    expect(getStatus(setup.node, "sb-2")).toBe("RUNNING");
  });

  it("is used as soon as it can be when somebody comes while it is being paused", async () => {
    const { sandboxes } = setup.node;
    await run({ sandbox_id: "sb-2", auto_resume: true });
    const { begun, end } = blockStep();
    const pausing = sandboxes.lifecycle.pause("sb-2", {});
    await begun;
    const woken = sandboxes.wake("sb-2");
    setup.fake.before = () => Promise.resolve();
    end();
    await pausing;
    await woken;
    expect(getStatus(setup.node, "sb-2")).toBe("RUNNING");
  });

  it("is found as it is after the daemon has died during a pause or a resumption", async () => {
    const { fake } = setup;
    const dieDuring = async (what: "pause" | "resume", node = setup.node) => {
      const reached = new Promise<void>((resolve) => {
        fake.after = async () => {
          fake.die();
          resolve();
        };
      });
      void node.sandboxes.lifecycle[what]("sb-1", {});
      await reached;
      fake.after = () => Promise.resolve();
      return restart();
    };
    const next = await dieDuring("pause");
    expect(getStatus(next)).toBe("PAUSED");
    const last = await dieDuring("resume", next);
    expect(getStatus(last)).toBe("RUNNING");
  });

  it("can be deleted, also while it is being paused", async () => {
    const { sandboxes } = setup.node;
    const { begun } = blockStep();
    const pausing = sandboxes.lifecycle.pause("sb-1", {});
    const refused = expect(pausing).rejects.toThrow("sandbox sb-1 is being deleted");
    await begun;
    await sandboxes.remove("sb-1");
    await refused;
    expect(sandboxes.list()).toEqual([]);
  });
});

it("an id and a name are given out once, also to requests at the same moment", async () => {
  const same = await Promise.allSettled([
    ...[run({ sandbox_id: "same" }), run({ sandbox_id: "same" })],
    ...[run({ name: "once" }), run({ name: "once" }), run({ name: "same" })],
  ]);
  const codes = same.map((one) =>
    one.status === "rejected" ? (one.reason as AppError).code : "started",
  );
  // The first starts may still fail at that moment.
  const held = "sandbox_unavailable";
  expect(codes).toEqual(["started", held, "started", held, held]);
  for (const again of [{ sandbox_id: "same" }, { name: "once" }, { name: "same" }])
    await expect(run(again)).rejects.toMatchObject({ code: "sandbox_already_exists" });
});

describe("copies of a sandbox", () => {
  it("have their own ids and time, and each can fail independently", async () => {
    const { sandboxes, refs } = setup.node;
    await run({ sandbox_id: "origin", name: "first", labels: { a: "1" } });
    setup.fake.failingCopy = 1;
    const made = await sandboxes.fork("origin", { count: 3, timeout_s: 60, labels: { b: "2" } });
    expect(made.map(({ error }) => error?.code)).toEqual([undefined, "restore_failed", undefined]);
    const copies = made.flatMap(({ sandbox }) => sandbox ?? []);
    for (const copy of copies) {
      expect(copy).toMatchObject({ forked_from: "origin", status: "RUNNING", timeout_s: 60 });
      expect(copy.labels).toEqual({ a: "1", b: "2" });
      expect(copy).not.toHaveProperty("name");
      expect(refs.active({ sandboxId: copy.sandbox_id })).toHaveLength(1);
    }
    expect(new Set(copies.map(({ sandbox_id }) => sandbox_id)).size).toBe(2);
    expect(sandboxes.list()).toHaveLength(4);
  });
});

describe("a deleted sandbox", () => {
  it("leaves its record and the end of its log, also after a restart", async () => {
    const { sandboxes } = setup.node;
    const log = Buffer.concat([Buffer.alloc(300_000, "x"), Buffer.from([0, 0xff, 0x41])]);
    setup.fake.logs.set("sb-1", log);
    await sandboxes.remove("sb-1", "token:ops");
    for (const { sandboxes: now } of [setup.node, await restart()]) {
      const end = { reason: "killed", detail: "deleted by token:ops" };
      expect(now.ended()).toMatchObject([{ sandbox_id: "sb-1", status: "DELETED", end }]);
      const { bytes } = await now.endedLog("sb-1");
      expect(Buffer.from(bytes).equals(log.subarray(-262_144))).toBe(true);
    }
  });

  it("is hidden by a new one with its id", async () => {
    const { sandboxes } = setup.node;
    await sandboxes.remove("sb-1");
    await run({ sandbox_id: "sb-1" });
    expect(sandboxes.ended()).toEqual([]);
  });
});
