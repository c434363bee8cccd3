import { expect, test } from "vitest";
import { createAbsentTimeouts } from "../../../../../src/daemon/control/inventory/absent-timeouts.ts";
import { createFacts } from "../../../../../src/daemon/control/records/records.ts";
import { listRefFacts } from "../../../../../src/daemon/control/refs/ref-facts.ts";
import { describeExpiry, type SandboxInfo } from "../../../../../src/domain/index.ts";
import { InventoryNet } from "../../../../support/inventory-net.ts";
import { createQueues, untilIdle } from "../../../../support/work.ts";

const START_MS = 1.8e12;
const at = (seconds: number) => new Date(START_MS + seconds * 1_000).toISOString();

/** The member a judges the sandboxes of b. */
async function open(names = ["a", "b", "c"]) {
  const net = await InventoryNet.make(...names);
  const [a, b] = [net.node("a"), net.node("b")];
  const clock = { ...net.clock, now: () => net.clock.time };
  const queues = createQueues();
  const skewed: string[] = [];
  const listeners = new Set<(nodeId: string, state: "dead") => void>();
  let down: string[] = [];
  const queue = createAbsentTimeouts({
    clock,
    queues,
    inventory: a.inventory,
    members: {
      ...a.members,
      config: () => undefined,
      voters: () => ({ number: 1, nodes: names, previous: [] }),
    },
    liveness: {
      isUp: (nodeId) => !down.includes(nodeId),
      onChange(listener) {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
    },
    transport: { connections: () => [], onConnection: () => () => undefined },
    listSkewed: () => skewed,
  }).start();
  const setDown = async (...nodeIds: string[]) => {
    net.heal();
    await net.gossip();
    down = nodeIds;
    net.cut("a", ...down);
    for (const listener of listeners) listener("b", "dead");
  };
  /** Returns the ids of b's sandboxes that count at that time. */
  const listAt = async (seconds: number) => {
    net.clock.time = Date.parse(at(seconds));
    queue.add("b");
    await untilIdle(queues);
    return a.inventory.sandboxes("b").map(({ sandbox_id }) => sandbox_id);
  };
  return { net, a, b, clock, skewed, setDown, listAt };
}

const PAUSED = { status: "PAUSED", paused_at: at(0) } as const;
const STOPPED = { status: "STOPPED", end: { reason: "exited", at: at(0) } } as const;
const PAUSES = { end_at: at(100), on_timeout: "pause" } as const;

test.each<[string, number, Partial<SandboxInfo>]>([
  ["a timeout", 100, { end_at: at(100) }],
  ["a timeout that passed at the failure", 10, { end_at: at(0) }],
  ["an idle timeout", 200, { idle_timeout_s: 200, end_at: at(900) }],
  ["an idle timeout shorter than a restart", 60, { idle_timeout_s: 5 }],
  ["a pause and a later deletion", 150, { ...PAUSES, delete_after_s: 50 }],
  ["a limited pause", 70, { ...PAUSED, paused_until: at(70), delete_after_s: 90 }],
  ["a limited stop", 90, { ...STOPPED, delete_after_s: 90 }],
  ["a timeout at a shutdown", 80, { ...PAUSED, shutdown_pause: { end_at: at(80) } }],
  ["an idle timeout at a shutdown", 600, { ...PAUSED, shutdown_pause: {}, idle_timeout_s: 5 }],
  ["a timeout that has not begun", 120, { status: "STARTING", timeout_s: 120 }],
  ["an attached client", 240, { delete_when: "detached" }],
])("a sandbox with %s ends %i s after its node's failure", async (_what, seconds, fields) => {
  const { b, setDown, listAt } = await open();
  b.put({ sandbox_id: "box", ...fields });
  await setDown("b");
  expect(await listAt(seconds - 1)).toEqual(["box"]);
  expect(await listAt(seconds + 1)).toEqual([]);
});

test.each<[string, Partial<SandboxInfo>]>([
  ["has no timeout", { delete_after_s: 1, delete_when: "stopped" }],
  ["would only be paused", { ...PAUSES, idle_timeout_s: 5 }],
  ["is paused", { ...PAUSED, timeout_s: 5, idle_timeout_s: 5 }],
  ["is stopped and cannot be paused", { ...PAUSES, ...STOPPED }],
  ["is about to resume", { ...PAUSED, shutdown_pause: {}, delete_after_s: 5 }],
])("a sandbox that %s stays", async (_what, fields) => {
  const { b, setDown, listAt } = await open();
  b.put({ sandbox_id: "box", ...fields });
  await setDown("b");
  expect(await listAt(1e7)).toEqual(["box"]);
});

test("a project's limit ends the pause that a timeout would have begun", async () => {
  const info = (await open()).b.put({ sandbox_id: "box", ...PAUSES });
  expect(describeExpiry(info, { max_paused_s: 30 }, START_MS)).toEqual({ at: Date.parse(at(130)) });
});

test("an expired sandbox leaves the lists, its project, its name and its ref", async () => {
  const { a, b, clock, setDown, listAt } = await open(["a", "b"]);
  b.put({ sandbox_id: "box", name: "job", project: "acme", end_at: at(20) });
  b.put({ sandbox_id: "kept" });
  const refs = { template_id: "tpl-1", count: 3, sandboxes: ["box", "foreign", "kept"] };
  await createFacts(b.catalog, clock, "b").put("refs", "tpl-1", refs);
  const successor = { sandbox_id: "next", name: "job", project: "acme" };
  await setDown("b");
  await expect(a.start(successor)).rejects.toThrow("job");
  expect(a.inventory.countSandboxes("b")).toBe(2);
  expect((await a.rpc.list({})).items.filter((one) => "expiry" in one)).toEqual([]);

  await listAt(21);
  expect((await a.rpc.list({})).items).toMatchObject([{ sandbox_id: "kept" }]);
  expect([...a.inventory.inOrder(undefined, true)]).toHaveLength(1);
  expect(a.inventory.countSandboxes("b")).toBe(1);
  expect(a.inventory.projectSandboxes("acme")).toEqual([]);
  expect(a.events.at(-1)?.data).toMatchObject({ deleted: true, end: { reason: "timed_out" } });
  expect([...listRefFacts({ ...a, nodes: { isMember: () => true } }, "tpl-1")]).toMatchObject([
    { value: { count: 2, sandboxes: ["foreign", "kept"] } },
  ]);
  await a.start(successor);
});

test("only the anonymous volumes that the node would have deleted end with a sandbox", async () => {
  const { a, b, setDown, listAt } = await open();
  const mount = (name: string) => ({ name, path: `/${name}`, anonymous: name !== "named" });
  for (const name of ["own", "named", "shared", "left"])
    await b.inventory.updateVolume({ name, size_bytes: 1, created_at: at(0) }, true);
  const mounts = ["own", "named", "shared"].map(mount);
  b.put({ sandbox_id: "box", delete_when: "stopped", end_at: at(20), mounts });
  b.put({ sandbox_id: "other", end_at: at(20), mounts: [mount("left")] });
  a.put({ sandbox_id: "user", mounts: [mount("shared")] });
  await setDown("b");
  await listAt(21);
  expect(a.inventory.volumes("b").map(({ name }) => name)).toEqual(["named", "shared", "left"]);
});

test("renewals cause no gossip, and the last renewal holds", async () => {
  const { net, b, setDown, listAt } = await open();
  const changes: number[] = [];
  for (let seconds = 0; seconds <= 1_000; seconds += 10) {
    await listAt(seconds);
    await b.inventory.reconcile();
    b.put({ sandbox_id: "box", end_at: at(seconds + 60) });
    if ((await net.gossip()) > 0) changes.push(seconds);
  }
  expect(changes).toEqual([0, 10]);
  await setDown("b");
  expect(await listAt(1_059)).toEqual(["box"]);
  expect(await listAt(1_061)).toEqual([]);
});

test("a timeout that is no longer renewed gets its exact time back", async () => {
  const { b, setDown, listAt } = await open();
  for (const seconds of [60, 3_600]) b.put({ sandbox_id: "box", end_at: at(seconds) });
  await listAt(3_000);
  await b.inventory.reconcile();
  await setDown("b");
  expect(await listAt(3_599)).toEqual(["box"]);
  expect(await listAt(3_601)).toEqual([]);
});

test("a sandbox counts again when its node is back", async () => {
  const { a, b, setDown, listAt } = await open(["a", "b"]);
  b.put({ sandbox_id: "box", idle_timeout_s: 100 });
  await setDown("b");
  expect(await listAt(101)).toEqual([]);
  await setDown();
  expect(await listAt(500)).toEqual(["box"]);
  expect(a.events.at(-1)?.data).toMatchObject({ sandbox_id: "box", status: "RUNNING" });
  await setDown("b");
  expect(await listAt(599)).toEqual(["box"]);
});

test("a node in a minority, or with a doubtful clock, ends no sandbox", async () => {
  const { b, skewed, setDown, listAt } = await open();
  b.put({ sandbox_id: "box", end_at: at(20) });
  await setDown("b", "c");
  expect(await listAt(100)).toEqual(["box"]);
  skewed.push("c");
  await setDown("b");
  expect(await listAt(200)).toEqual(["box"]);
  skewed.pop();
  expect(await listAt(201)).toEqual([]);
});
