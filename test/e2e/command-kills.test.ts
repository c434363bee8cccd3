/** A kill or a timeout ends everything that a command has started, and nothing else. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ESCAPES, startTree } from "../support/command-trees.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { addTemporaryMember } from "./setup/temporary-member.ts";

const TREE = `${Object.values(ESCAPES).join(" ")} wait`;
const KILLED = { code: 0, signal: 9 };
let daemon: TestDaemon;

async function cli(line: string, ...last: string[]): Promise<string> {
  const done = await daemon.cli([...line.split(" "), ...last]);
  expect(done).toMatchObject({ code: 0 });
  return done.stdout;
}
async function post(path: string, body: Row = {}): Promise<Row> {
  const response = await daemon.request("POST", `/v1/sandboxes${path}`, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
}
const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);

async function startWholeTree(id: string, more?: Row) {
  const tree = await startTree(daemon, id, TREE, more);
  await tree.awaitCount(3);
  return tree;
}

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  await post("", { template_id: "web", sandbox_id: "plain" });
  await cli("run -d --container --init --name container web sleep 9999");
});
afterAll(() => daemon.remove());

describe.each(["plain", "container"])("in a %s sandbox", (id) => {
  test("a kill ends other sessions and daemons, but not those of other commands", async () => {
    const [tree, other] = [await startWholeTree(id), await startWholeTree(id)];
    await tree.kill();
    expect(await tree.exited).toEqual(KILLED);
    await tree.awaitCount(0);
    expect(await other.count()).toBe(3);
    await other.kill();
  });

  test("a kill ends programs that keep forking", async () => {
    const hop = ': >/hopped; busybox setsid sh -c "$HOP" &';
    const tree = await startTree(daemon, id, `${hop} sleep $0`, { env: { HOP: hop } });
    const script = "busybox rm -f /hopped; sleep 1; ls /";
    const isHopping = async () => (await cli(`exec ${id} sh -c`, script)).includes("hopped");
    await waitFor("some forks", isHopping);
    await tree.kill();
    expect(await isHopping()).toBe(false);
  });

  test("a kill ends what a command has left behind, before and after the report of its exit", async () => {
    for (const script of [ESCAPES.session, ESCAPES.daemon]) {
      const tree = await startTree(daemon, id, `${script} exit 3`);
      await tree.awaitCount(1);
      await tree.kill();
      await tree.awaitCount(0);
      expect(await tree.exited).toEqual({ code: 3, signal: 0 });
    }
  });

  test("a timeout is reported, however short it is", async () => {
    for (const timeout_s of [0.0001, 1]) {
      const tree = await startTree(daemon, id, TREE, { timeout_s });
      expect(await tree.exited).toEqual({ ...KILLED, timed_out: true });
      await tree.awaitCount(0);
    }
  });
});

test("a main command refuses a timeout", async () => {
  const body = { command: ["sleep", "1"], main: true, timeout_s: 1 };
  expect(await daemon.request("POST", "/v1/sandboxes/plain/processes", body)).toMatchObject({
    status: 400,
    body: { detail: expect.stringContaining("timeout_s must be absent") },
  });
});

test("a timeout holds without the client, and over a restart of the daemon", async () => {
  const tree = await startWholeTree("plain", { timeout_s: scaled(3_000) / 1_000 });
  await daemon.kill();
  await daemon.start();
  await tree.awaitCount(0);
});

test("a timeout that expires in a pause ends the command at the resume", async () => {
  const timeoutMs = scaled(4_000);
  const tree = await startWholeTree("plain", { timeout_s: timeoutMs / 1_000 });
  const deadline = Date.now() + timeoutMs;
  await post("/plain/pause");
  await waitFor("the deadline", () => Date.now() > deadline);
  await post("/plain/resume");
  expect(await tree.count()).toBe(0);
  expect(await tree.exited).toEqual({ ...KILLED, timed_out: true });
});

test("a kill holds during a pause and during a resume, for which a new command waits", async () => {
  const [first, second] = [await startWholeTree("plain"), await startWholeTree("plain")];
  await Promise.all([post("/plain/pause"), first.kill()]);
  const resuming = post("/plain/resume");
  // This round trip lets the resume arrive first.
  await get("plain");
  const [next] = await Promise.all([startTree(daemon, "plain", ":"), second.kill(), resuming]);
  expect(await next.exited).toEqual({ code: 0, signal: 0 });
  for (const tree of [first, second]) await tree.awaitCount(0);
});

test("a kill does not wake a sandbox, and takes effect before its next use", async () => {
  await post("", { template_id: "web", sandbox_id: "sleepy", sleep_after_s: 1 });
  const tree = await startWholeTree("sleepy");
  tree.leave();
  await waitFor("the sleep", async () => "asleep_since" in (await get("sleepy")));
  await tree.kill();
  expect(await get("sleepy")).toHaveProperty("asleep_since");
  expect(await tree.count()).toBe(0);
  await cli("stop -t 0 sleepy");
  await tree.kill();
  expect(await get("sleepy")).not.toHaveProperty("pending_kills");
});

test("a kill in a paused sandbox outlasts a restart of the daemon and a move", async () => {
  await post("", { template_id: "web", sandbox_id: "moved" });
  const [tree, other] = [await startWholeTree("moved"), await startWholeTree("moved")];
  await post("/moved/pause");
  await tree.kill();
  await daemon.kill();
  await daemon.start();
  await addTemporaryMember(daemon);
  await post("/moved/move", { node: "b" });
  expect(await get("moved")).toMatchObject({ status: "PAUSED", node_id: "b" });
  expect(await post("/moved/resume")).not.toHaveProperty("pending_kills");
  expect([await tree.count(), await other.count()]).toEqual([0, 3]);
});
