/** Tests which generation of a replica sandboxes run on: a redo must not remove it. */
import { rm } from "node:fs/promises";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import {
  LIMITS,
  withEnvironment,
  type DriverSnapshot,
  type ForeignSandboxes,
  type RunSandboxRequest,
} from "../../../../../src/domain/index.ts";
import { startNode, startWithSandbox } from "../../../../support/snapshot-node.ts";
import { templateValue } from "../../../../support/storage.ts";

let setup: Awaited<ReturnType<typeof startWithSandbox>>;
beforeEach(async () => {
  setup = await startWithSandbox("sb-1");
  const { dir } = setup;
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
});

const run = (sandbox_id: string, generation: number | undefined, more = {}) => {
  const request = { template_id: "tpl-1", sandbox_id };
  const snapshot = { templateId: "tpl-1", dir: "template", ...more } as DriverSnapshot;
  return setup.node.sandboxes.run({
    request,
    templateId: "tpl-1",
    effective: request,
    snapshot,
    ...(generation === undefined ? {} : { generation }),
  });
};
const generationsInUse = (sandboxes = setup.node.sandboxes) =>
  [0, 1, 2, 3].filter((generation) => sandboxes.runsOn("tpl-1", generation));

describe("the generation that a sandbox runs on", () => {
  it("may be any one when the sandbox has no record of it", () => {
    expect(generationsInUse()).toEqual([0, 1, 2, 3]);
  });

  it("is the one that it started with, and counts until the last sandbox ends", async () => {
    const { sandboxes } = setup.node;
    await run("sb-2", 1);
    await run("sb-3", 2);
    await run("sb-4", 2);
    await sandboxes.remove("sb-1");
    expect(generationsInUse()).toEqual([1, 2]);
    expect(sandboxes.runsOn("tpl-2", 1)).toBe(false);
    await sandboxes.remove("sb-3");
    expect(generationsInUse()).toEqual([1, 2]);
    await sandboxes.remove("sb-4");
    expect(generationsInUse()).toEqual([1]);
  });

  it("is still known after a restart of the daemon", async () => {
    await run("sb-2", 2);
    await setup.node.sandboxes.remove("sb-1");
    const again = await startNode(setup.catalog, setup.fake, setup.dir);
    expect(generationsInUse(again.sandboxes)).toEqual([2]);
  });

  it("does not count when the sandbox runs on a snapshot", async () => {
    await setup.node.sandboxes.remove("sb-1");
    await setup.node.records.update("template", "snap-1", () => templateValue("snap-1"));
    await run("sb-2", 1, { snapshotId: "snap-1" });
    expect(generationsInUse()).toEqual([]);
  });

  it("does not count when the sandbox failed to start", async () => {
    await setup.node.sandboxes.remove("sb-1");
    await expect(run("sb-2", 1, { dir: "broken" })).rejects.toThrow();
    expect(generationsInUse()).toEqual([]);
  });
});

it("a sandbox that starts while the driver lists the others does not count as ended", async () => {
  const { fake, node } = setup;
  fake.afterList = () => run("sb-2", 1);
  fake.sandboxes.delete("sb-1");
  await node.sandboxes.refresh();
  const states = node.sandboxes.list().map(({ sandbox_id, status }) => [sandbox_id, status]);
  expect(Object.fromEntries(states)).toEqual({ "sb-1": "STOPPED", "sb-2": "RUNNING" });
});

it("asks the driver in each round, and in every fourth when the node is full", async () => {
  const { fake, node } = setup;
  let lists = 0;
  fake.afterList = async () => lists++;
  const countLists = async () => {
    lists = 0;
    for (let round = 0; round < 8; round++) await node.sandboxes.round();
    return lists;
  };
  expect(await countLists()).toBe(8);
  await Promise.all(Array.from({ length: 250 }, (_, at) => run(`sb-more-${at}`, 1)));
  expect(await countLists()).toBe(2);
});

it("a rollback that its driver finishes late moves the ref, also in the same process", async () => {
  const { fake, node } = setup;
  await node.records.update("template", "snap-1", () => templateValue("snap-1"));
  fake.sandboxes.set("sb-1", { ...fake.sandboxes.get("sb-1")!, snapshotId: "snap-1" });
  await node.sandboxes.refresh();
  expect(node.refs.active()).toMatchObject([{ sandbox_id: "sb-1", snapshot_id: "snap-1" }]);
});

it("a sandbox that is removed while its end is noticed does not come back", async () => {
  const { fake, node } = setup;
  await node.sandboxes.remove("sb-1");
  for (let turns = 0; turns < 40; turns++) {
    const id = `sb-at-${turns}`;
    await run(id, 1);
    fake.sandboxes.delete(id);
    const noticed = node.sandboxes.refresh();
    for (let turn = 0; turn < turns; turn++) await Promise.resolve();
    await Promise.all([node.sandboxes.remove(id), noticed]);
    expect(node.sandboxes.list()).toEqual([]);
  }
  await node.sandboxes.refresh();
  expect(node.refs.active()).toEqual([]);
});

describe("a sandbox that the daemon finds at its next start", () => {
  const restart = (more: { foreignSandboxes?: ForeignSandboxes } = {}) =>
    startNode(setup.catalog, setup.fake, setup.dir, more);
  const states = (node: { sandboxes: typeof setup.node.sandboxes }) =>
    node.sandboxes.list().map(({ sandbox_id, status, note }) => ({ sandbox_id, status, note }));
  const is = (sandbox_id: string, status: string, note?: string) => ({ sandbox_id, status, note });

  it("continues to run with a note, until the reason is gone", async () => {
    const { fake } = setup;
    const found = fake.sandboxes.get("sb-1")!;
    fake.sandboxes.set("sb-1", { ...found, note: "it does not respond" });
    const again = await restart();
    expect(states(again)).toEqual([is("sb-1", "RUNNING", "it does not respond")]);
    fake.sandboxes.set("sb-1", found);
    await again.sandboxes.refresh();
    expect(states(again)).toEqual([is("sb-1", "RUNNING")]);
  });

  it("keeps its template, ports and ref when only its process is known", async () => {
    const { fake, node } = setup;
    const [before] = node.sandboxes.list();
    const lost = { sandboxId: "sb-1", templateId: "", ports: {}, timings: {}, pid: 7 };
    fake.sandboxes.set("sb-1", { ...lost, hasLostRecord: true, note: "no record" });
    const again = await restart();
    expect(again.sandboxes.list()).toEqual([{ ...before, pid: 7, note: "no record" }]);
    expect(again.refs.active()).toMatchObject([{ snapshot_id: "tpl-1", sandbox_id: "sb-1" }]);
  });

  it("is stopped, not forgotten, when its process is gone but its disk is there", async () => {
    const { fake } = setup;
    fake.ended.set("sb-1", fake.sandboxes.get("sb-1")!);
    fake.sandboxes.clear();
    for (const next of [await restart(), await restart()]) {
      expect(states(next)).toEqual([is("sb-1", "STOPPED")]);
      expect(fake.reaped.at(-1)).toEqual(new Set(["sb-1"]));
    }
    const last = await restart();
    await last.sandboxes.remove("sb-1");
    expect(fake.ended.size).toBe(0);
    expect(states(await restart())).toEqual([]);
  });

  it("is ended when its start was interrupted after its VM had begun to run", async () => {
    const { fake } = setup;
    const driver = fake.asDriver();
    const never = () => new Promise<never>(() => undefined);
    vi.spyOn(fake, "asDriver").mockReturnValue({
      ...driver,
      restore: (input) => driver.restore(input).then(never),
      // A real driver gives the reason only when the VM has exited.
      exitStatus: never,
    });
    setup = { ...setup, node: await restart() };
    void run("sb-2", 1);
    await expect.poll(() => fake.sandboxes.has("sb-2")).toBe(true);
    expect(states(await restart())).toEqual([is("sb-1", "RUNNING")]);
    expect(fake.sandboxes.has("sb-2")).toBe(false);
  });

  it("is forgotten when it has left nothing behind", async () => {
    setup.fake.sandboxes.clear();
    expect(states(await restart())).toEqual([]);
  });

  it("is RUNNING again when it was wrongly listed as STOPPED", async () => {
    const { fake, node } = setup;
    const found = fake.sandboxes.get("sb-1")!;
    fake.sandboxes.clear();
    await node.sandboxes.refresh();
    expect(states(node)).toEqual([is("sb-1", "STOPPED")]);
    fake.sandboxes.set("sb-1", found);
    await node.sandboxes.refresh();
    expect(states(node)).toEqual([is("sb-1", "RUNNING")]);
    expect(states(await restart())).toEqual([is("sb-1", "RUNNING")]);
  });

  it("is kept when its database row is lost, and can be removed", async () => {
    const { catalog, fake } = setup;
    await catalog.table("sandbox").delete("sb-1");
    const again = await restart();
    expect(again.sandboxes.list()).toMatchObject([{ sandbox_id: "sb-1", template_id: "tpl-1" }]);
    expect(() => again.sandboxes.running("sb-1")).toThrow("the request that started it is lost");
    await again.sandboxes.remove("sb-1");
    expect(fake.sandboxes.size).toBe(0);
  });

  it("is left alone while it belongs to another driver", async () => {
    const { fake } = setup;
    const other = new Map(fake.sandboxes);
    fake.sandboxes.clear();
    const stopped: string[] = [];
    const foreignSandboxes: ForeignSandboxes = {
      find: (id) => Promise.resolve(other.has(id) ? { driver: "qemu", isAlive: true } : undefined),
      remove: async (id) => void stopped.push(id),
    };
    const again = await restart({ foreignSandboxes });
    const note = "the qemu driver started it, which this node does not use now";
    await again.sandboxes.refresh();
    expect(states(again)).toEqual([is("sb-1", "RUNNING", note)]);
    expect(() => again.sandboxes.running("sb-1")).toThrow(note);
    expect(again.refs.active()).toHaveLength(1);

    for (const [id, sandbox] of other) fake.sandboxes.set(id, sandbox);
    other.clear();
    const back = await restart({ foreignSandboxes });
    expect(states(back)).toEqual([is("sb-1", "RUNNING")]);

    other.set("sb-1", fake.sandboxes.get("sb-1")!);
    fake.sandboxes.clear();
    const last = await restart({ foreignSandboxes });
    await last.sandboxes.remove("sb-1");
    expect(stopped).toEqual(["sb-1"]);
    expect(states(last)).toEqual([]);
  });

  it("is kept while its driver cannot be determined", async () => {
    setup.fake.sandboxes.clear();
    const foreignSandboxes: ForeignSandboxes = {
      find: () => Promise.reject(new Error("EIO: i/o error")),
      remove: () => Promise.reject(new Error("EIO: i/o error")),
    };
    const again = await restart({ foreignSandboxes });
    expect(states(again)).toEqual([
      is("sb-1", "RUNNING", "its folder cannot be read: EIO: i/o error"),
    ]);
  });
});

describe("labels and environment", () => {
  const pairs = (count: number, value: string, prefix = "k") =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`${prefix}${at}`, value]));
  const start = (sandbox_id: string, more: Partial<RunSandboxRequest>) => {
    const request = { template_id: "tpl-1", sandbox_id, ...more };
    const snapshot = { templateId: "tpl-1", dir: "template" } as DriverSnapshot;
    const effective = withEnvironment({}, request.env);
    return setup.node.sandboxes.run({ request, templateId: "tpl-1", effective, snapshot });
  };

  it.each([
    ["labels", { labels: pairs(20, "v".repeat(4_000)) }, "at most 65536 bytes"],
    ["labels of wide characters", { labels: pairs(8, "語".repeat(4_000)) }, "at most 65536 bytes"],
    ["an environment", { env: pairs(11, "v".repeat(100_000)) }, "the limit is 1048576"],
    [
      "a variable",
      { env: { A: "語".repeat(50_000) } },
      "sets A, which with its name has 150002 bytes",
    ],
  ])("refuses %s above the limit", async (_what, more, text) => {
    await expect(start("sb-2", more)).rejects.toThrow(text);
    expect(setup.node.sandboxes.list()).toHaveLength(1);
  });

  it("counts a copy's labels together with those of its original", async () => {
    await start("sb-2", { labels: pairs(600, "v") });
    const forked = setup.node.sandboxes.fork("sb-2", { labels: pairs(600, "v", "other") });
    await expect(forked).rejects.toThrow("at most 1000 labels, not 1200");
  });

  it("keeps a bounded size of deleted sandboxes, and drops the largest first", async () => {
    const { sandboxes } = setup.node;
    await sandboxes.remove("sb-1");
    for (let at = 0; at < 72; at++) {
      await start(`big-${at}`, { labels: pairs(16, "v".repeat(4_000)) });
      await sandboxes.remove(`big-${at}`);
    }
    const kept = sandboxes.ended();
    expect(JSON.stringify(kept).length).toBeLessThan(LIMITS.endedRecordsBytes.total + 100);
    expect(kept.length).toBeGreaterThan(60);
    expect(kept.map(({ sandbox_id }) => sandbox_id)).toContain("sb-1");
  });
});
