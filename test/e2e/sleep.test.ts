/** Real sandboxes fall asleep, and their users do not notice. */
import { once } from "node:events";
import { get as httpGet } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { getTokens, runInSandbox } from "../support/e2b-node.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { longTest } from "../support/long.ts";

let daemon: TestDaemon;
let template_id: string;

beforeAll(async () => {
  ({ daemon, templateId: template_id } = await startWebDaemon());
});
afterEach(async () => {
  for (const { sandbox_id } of await daemon.items("/v1/sandboxes")) {
    await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  }
});
afterAll(() => daemon.remove());

const cli = async (...args: string[]) => {
  const done = await daemon.cli(args);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
};
const sh = (id: string, script: string) => cli("sandbox", "exec", id, "--", "sh", "-c", script);
const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
const post = async (path: string, body: Row = {}) => {
  const response = await daemon.request("POST", `/v1/sandboxes${path}`, body);
  expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  return response.body;
};
const run = (sandbox_id: string, more: Row = {}) =>
  post("", { template_id, sandbox_id, sleep_after_s: 1, ...more });
const isAsleep = async (id: string) => (await get(id))["asleep_since"] !== undefined;
const asleep = (id: string) => waitFor(`${id} to sleep`, () => isAsleep(id));
const processes = () => processesBelow(join(daemon.dataDir, "sandboxes"));
const hostPort = (sandbox: Row) =>
  (sandbox["ports"] as Record<string, { host: string; port: number }>)["8080"]!;
/** One attempt, on a connection of its own. */
const getStatus = (sandbox: Row) =>
  new Promise<number | undefined>((resolve, reject) => {
    const request = httpGet({ ...hostPort(sandbox), path: "/health", agent: false }, (response) => {
      text(response).then(() => resolve(response.statusCode), reject);
    });
    request.once("error", reject);
  });

describe("a sandbox with sleep_after_s", () => {
  it("has no process while it is idle, and a host port or a command wakes it", async () => {
    const started = await run("nap");
    await sh("nap", "sleep 4321 >&- 2>&- & echo $! >/dev/shm/pid; echo 10.1.1.1 db >>/etc/hosts");
    await asleep("nap");
    const sleeping = await get("nap");
    expect(sleeping).toMatchObject({ status: "RUNNING", ports: started["ports"] });
    expect(sleeping).not.toHaveProperty("pid");
    // Looking at it does not wake it.
    const stats = await daemon.get("/v1/sandboxes/nap/stats");
    expect(stats).toMatchObject({ cpu_used_pct: 0 });
    expect((await fetch(`${daemon.url}/v1/sandboxes/nap/log`)).status).toBe(200);
    const metrics = await (await fetch(`${daemon.url}/metrics`)).text();
    expect(metrics).toMatch(/^templatecenter_sandboxes_asleep(\{.*\})? 1$/m);
    expect(await processes()).toEqual([]);

    const burst = await Promise.all([1, 2, 3].map(() => getStatus(started)));
    expect(burst).toEqual([200, 200, 200]);
    await asleep("nap");
    const found = await sh("nap", "cat /proc/$(cat /dev/shm/pid)/comm; tail -n 1 /etc/hosts");
    expect(found).toBe("sleep\n10.1.1.1 db\n");
    expect((await get("nap"))["ports"]).toEqual(started["ports"]);
  });

  longTest("stays awake while it computes, streams or has a connection", async () => {
    const ids = ["computes", "streams", "connected"];
    const [, , connected] = await Promise.all(ids.map((id) => run(id)));
    await sh("computes", "(while [ ! -e /tmp/end ]; do :; done) >&- 2>&- &");
    const streaming = sh("streams", "busybox mkfifo /tmp/end; cat /tmp/end");
    const socket = connect(hostPort(connected!));
    await once(socket, "connect");
    await waitFor("the stream", async () => (await sh("streams", "ls /tmp")).includes("end"));
    // It starts last and waits longer, so the others have had time enough.
    await run("idle", { sleep_after_s: 2 });
    await asleep("idle");
    expect(await Promise.all(ids.map(isAsleep))).toEqual([false, false, false]);
    socket.destroy();
    await Promise.all([sh("computes", ": >/tmp/end"), sh("streams", "echo over >/tmp/end")]);
    expect(await streaming).toBe("over\n");
    await Promise.all(ids.map(asleep));
  });

  longTest("keeps the processes and the log that E2B's SDK and a reader have open", async () => {
    expect(await cli("template", "sleep-after", "web", "1s")).toContain("idle for 1s");
    await post("", { template_id, sandbox_id: "sdk" });
    await cli("template", "sleep-after", "web", "none");
    const tokens = await getTokens(daemon, "sdk");
    const sdk = (body: string) => runInSandbox(daemon.url, tokens, body);
    const pid = await sdk(`
      const cat = await sandbox.commands.run("cat", { background: true, stdin: true, timeoutMs: 0 });
      await cat.disconnect();
      await sandbox.files.write("/tmp/note", "kept");
      return cat.pid;`);
    await asleep("sdk");
    const leave = new AbortController();
    const url = `${daemon.url}/v1/sandboxes/sdk/log?follow=true`;
    const following = fetch(url, { signal: leave.signal });
    expect(await sdk("return sandbox.isRunning()")).toBe(true);
    expect(await isAsleep("sdk")).toBe(true);
    const found = await sdk(`
      const note = await sandbox.files.read("/tmp/note");
      const cat = await sandbox.commands.connect(${String(pid)});
      await sandbox.commands.sendStdin(cat.pid, "typed");
      await sandbox.commands.closeStdin(cat.pid);
      await sandbox.commands.run("echo awake >/proc/1/fd/1");
      return [note, (await cat.wait()).stdout];`);
    expect(found).toEqual(["kept", "typed"]);
    let log = "";
    for await (const part of (await following).body as AsyncIterable<Uint8Array>) {
      log += Buffer.from(part).toString();
      if (log.includes("awake")) break;
    }
    expect(log).toContain("awake");
    leave.abort();
  });

  longTest("gets the setting of its template, or else of its project", async () => {
    await cli("project", "create", "acme", "--sleep-after", "10m");
    const created = await cli("token", "create", "--project", "acme", "--role", "use", "--json");
    const { token } = JSON.parse(created) as { token: string };
    const start = async (more: Row = {}) => {
      const response = await fetch(`${daemon.url}/v1/sandboxes`, {
        method: "POST",
        headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
        body: JSON.stringify({ template_id, ...more }),
      });
      return ((await response.json()) as Row)["sleep_after_s"];
    };
    try {
      expect(await start()).toBe(600);
      await cli("template", "sleep-after", "web", "never");
      expect([await start(), await start({ sleep_after_s: 90 })]).toEqual([0, 90]);
    } finally {
      await cli("template", "sleep-after", "web", "none");
      await cli("token", "reset");
    }
  });

  longTest("can be forked, paused and deleted by its timeout while it sleeps", async () => {
    const started = await run("origin");
    await sh("origin", "echo kept >/dev/shm/note");
    await asleep("origin");
    const { items } = (await post("/origin/fork")) as { items: { sandbox: Row }[] };
    const copy = String(items[0]!.sandbox["sandbox_id"]);
    await Promise.all([asleep("origin"), asleep(copy)]);
    await daemon.request("PUT", `/v1/sandboxes/${copy}/timeout`, { timeout_s: 0 });
    const paused = await post("/origin/pause");
    expect(paused).toMatchObject({ status: "PAUSED" });
    expect(paused).not.toHaveProperty("asleep_since");
    await expect(getStatus(started)).rejects.toThrow("ECONNREFUSED");
    await post("/origin/resume");
    expect(await sh("origin", "cat /dev/shm/note")).toBe("kept\n");
    await waitFor("the copy's end", async () => (await daemon.items("/v1/sandboxes")).length === 1);
    await expect(getStatus(items[0]!.sandbox)).rejects.toThrow("ECONNREFUSED");
  });

  longTest("sleeps on after a kill of the daemon, with its ports open", async () => {
    const started = await run("kept", { timeout_s: 3_600 });
    await sh("kept", "echo kept >/dev/shm/note");
    await asleep("kept");
    const { asleep_since, end_at } = await get("kept");
    await daemon.kill();
    await daemon.start();
    expect(await get("kept")).toMatchObject({ status: "RUNNING", asleep_since, end_at });
    expect(await getStatus(started)).toBe(200);
    expect(await sh("kept", "cat /dev/shm/note")).toBe("kept\n");
  });
});
