/** When real sandboxes fall asleep, and what can happen to them while they sleep. */
import { once } from "node:events";
import { connect } from "node:net";
import { describe, expect, it } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { getTokens, runInSandbox } from "../support/e2b-node.ts";
import {
  asleep,
  cli,
  daemon,
  get,
  getStatus,
  hostPort,
  isAsleep,
  post,
  run,
  sh,
  template_id,
  useSleepNode,
} from "./setup/sleep-node.ts";

useSleepNode();

describe("a sandbox with sleep_after_s", () => {
  it("stays awake while it computes, streams or has a connection", async () => {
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

  it("keeps the processes and the log that E2B's SDK and a reader have open", async () => {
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

  it("gets the setting of its template, or else of its project", async () => {
    await cli("template", "share", "web");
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

  it("can be forked, paused and deleted by its timeout while it sleeps", async () => {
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

  it("sleeps on after a kill of the daemon, with its ports open", async () => {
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
