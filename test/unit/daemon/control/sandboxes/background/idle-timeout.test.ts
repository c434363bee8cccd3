/** When a sandbox with an idle timeout ends, and what keeps it. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { beforeEach, expect, it, onTestFinished } from "vitest";
import {
  CLUSTER,
  type DriverSnapshot,
  type RunSandboxRequest,
} from "../../../../../../src/domain/index.ts";
import { LostClients } from "../../../../../../src/daemon/control/lifecycle/lost-clients.ts";
import { FakeDriver, openMemoryCatalog, startNode } from "../../../../../support/snapshot-node.ts";
import { steppedClock } from "../../../../../support/stepped-clock.ts";
import { templateValue } from "../../../../../support/storage.ts";

let clock: ReturnType<typeof steppedClock>;
let sandboxes: Awaited<ReturnType<typeof startNode>>["sandboxes"];
let fake: FakeDriver;
let restart: () => Promise<void>;

beforeEach(async () => {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-idle-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const catalog = await openMemoryCatalog();
  const value = templateValue("tpl-1");
  await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 1, value }]);
  fake = new FakeDriver();
  restart = async () => {
    clock = steppedClock();
    ({ sandboxes } = await startNode(catalog, fake, dir, { sandboxClock: clock }));
  };
  await restart();
});

const run = (more: Partial<RunSandboxRequest>) =>
  sandboxes.run({
    request: { template_id: "tpl-1", sandbox_id: "one", ...more },
    templateId: "tpl-1",
    effective: { template_id: "tpl-1" },
    snapshot: { templateId: "tpl-1", dir: "template" } as DriverSnapshot,
  });
const get = (id = "one") => sandboxes.list([id])[0];
const secondsLeft = (id?: string) =>
  Math.round((Date.parse(get(id)?.idle_end_at ?? "") - Date.now()) / 1_000);
const until = (status: string | undefined) =>
  expect.poll(() => get()?.status, { interval: 2 }).toBe(status);

async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    clock.advance(1_000);
    await nextTurn();
  }
}

it("each use restarts the time, and the end names its reason", async () => {
  expect(await run({ idle_timeout_s: 10 })).not.toHaveProperty("end_at");
  for (let use = 0; use < 3; use++) {
    await pass(9);
    expect(secondsLeft()).toBe(1);
    sandboxes.beginUse("one")();
    expect(secondsLeft()).toBe(10);
  }
  await pass(10);
  await until(undefined);
  expect(sandboxes.ended()[0]?.end).toMatchObject({
    reason: "timed_out",
    detail: expect.stringMatching(/^not used for 10/),
  });
});

it("the time begins when the last open request has ended", async () => {
  await run({ idle_timeout_s: 10 });
  const [first, second] = [sandboxes.beginUse("one"), sandboxes.beginUse("one")];
  first();
  first();
  await pass(35);
  second();
  await pass(9);
  expect(secondsLeft()).toBe(1);
  await pass(1);
  await until(undefined);
});

it("a sandbox that it pauses waits without an end, and gets the whole time after each resume", async () => {
  await run({ idle_timeout_s: 10, on_timeout: "pause", auto_resume: true });
  for (let round = 0; round < 2; round++) {
    await pass(10);
    await until("PAUSED");
    await pass(60);
    expect(get()).not.toHaveProperty("idle_end_at");
    await sandboxes.wake("one");
    expect(secondsLeft()).toBe(10);
  }
});

it("it restarts with the daemon", async () => {
  await run({ idle_timeout_s: 10 });
  await pass(9);
  await sandboxes.close();
  await restart();
  await pass(9);
  expect(secondsLeft()).toBe(1);
  await pass(1);
  await until(undefined);
});

it("a new timeout replaces one of the other kind, and an extension leaves it alone", async () => {
  const { setTimeout } = sandboxes.lifecycle;
  await run({ timeout_s: 5, auto_resume_timeout_s: 300 });
  const idle = await setTimeout("one", { timeout_s: 10, idle: true });
  for (const field of ["timeout_s", "end_at", "auto_resume_timeout_s"]) {
    expect(idle).not.toHaveProperty(field);
  }
  await pass(9);
  await setTimeout("one", { timeout_s: 300, extend_only: true });
  expect(get()).not.toHaveProperty("end_at");
  expect(secondsLeft()).toBe(10);
  await setTimeout("one", { timeout_s: null, idle: true });
  await pass(30);
  await setTimeout("one", { timeout_s: 10, idle: true });
  expect(await setTimeout("one", { timeout_s: 60 })).not.toHaveProperty("idle_timeout_s");
  await pass(30);
  expect(get()?.status).toBe("RUNNING");
});

it("a fixed timeout beside it also ends a sandbox that is in use", async () => {
  await run({ timeout_s: 20, idle_timeout_s: 10 });
  sandboxes.beginUse("one");
  await pass(20);
  await until(undefined);
  expect(sandboxes.ended()[0]?.end).not.toHaveProperty("detail");
});

it("a fork is a use, and the copy has its own time", async () => {
  await run({ idle_timeout_s: 10 });
  await pass(9);
  const [copy] = await sandboxes.fork("one", {});
  await pass(4);
  expect(secondsLeft()).toBe(6);
  sandboxes.beginUse("one")();
  expect(secondsLeft(copy?.sandbox?.sandbox_id)).toBe(6);
});

it("delete_after_s also ends a sandbox whose pause at the timeout keeps failing", async () => {
  await run({ timeout_s: 5, on_timeout: "pause", delete_after_s: 60 });
  fake.before = () => Promise.reject(new Error("no space"));
  await pass(55);
  expect(get()?.status).toBe("RUNNING");
  await expect.poll(() => pass(10).then(() => get()), { interval: 2 }).toBeUndefined();
  expect(sandboxes.ended()[0]?.end?.detail).toContain("could not be paused");
});

it("a client that has lost its connection keeps the sandbox until it returns or gives up", async () => {
  await run({ idle_timeout_s: 10 });
  const clients = new LostClients(clock, sandboxes);
  clients.connect("one", "returns")({ mayReturn: true });
  await pass(200);
  clients.connect("one", "returns")({ mayReturn: false });
  await pass(9);
  expect(secondsLeft()).toBe(1);
  clients.connect("one", "gives up")({ mayReturn: true });
  await pass(249);
  expect(secondsLeft()).toBe(1);
  await pass(1);
  await until(undefined);
});
