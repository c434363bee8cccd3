/** The sandboxes and folders of an MCP server that forks, stands still, ends or is killed. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { type Row, type TestDaemon, waitFor } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { connectMcp } from "./setup/mcp-client.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-mcp-project-"));
const VOLUME = ["-v", `${dir}:/work`];
let daemon: TestDaemon;

const connect = (...flags: string[]) => connectMcp(daemon, "--image", "web", ...flags);
const toPath = (box: Row) => `/v1/sandboxes/${String(box["sandbox_id"])}`;
const awaitStatus = (box: Row, status: string) =>
  waitFor(status, async () => (await daemon.get(toPath(box)))["status"] === status);
const readNote = () => readFileSync(join(dir, "note"), "utf8");

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true });
});

test("forks and snapshots share the user's folder, with their open files", async () => {
  writeFileSync(join(dir, "note"), "from the user\n");
  const { client, call, run, sh, fork } = await connect(...VOLUME, "-v", `${dir}:/view:ro`);
  expect(client.getInstructions()).toContain("/work, /view (read-only)");
  const box = await call("create_sandbox");
  const change = { old_text: "user", new_text: "agent" };
  await call("edit_file", { ...box, path: "/work/note", ...change });
  expect(readNote()).toBe("from the agent\n");
  await expect(call("write_file", { ...box, path: "/view/note", content: "" })).rejects.toThrow(
    /read-only/i,
  );
  await sh(box, "busybox mkfifo /tmp/word; mkdir -p /work/src/deep");
  const holder = "exec 3>>../../note; read word </tmp/word; echo $word >&3; echo $word >last";
  const { process_id } = await run(box, holder, {
    background: true,
    working_dir: "/work/src/deep",
  });

  const { snapshot_id: image } = await call("snapshot_sandbox", box);
  const copies = { forked: await fork(box), restored: await call("create_sandbox", { image }) };
  for (const [word, copy] of Object.entries(copies)) {
    await call("read_output", { ...copy, process_id });
    await sh(copy, `echo ${word} >/tmp/word`);
    expect(
      await call("read_output", { ...copy, process_id, wait_s: scaled(30_000) / 1_000 }),
    ).toMatchObject({ exit_code: 0 });
    expect(readFileSync(join(dir, "src/deep/last"), "utf8")).toBe(`${word}\n`);
  }
  expect(await sh(box, "cat /work/note")).toBe("from the agent\nforked\nrestored\n");
  await client.close();
  await waitFor("the deletions", async () => (await daemon.items("/v1/snapshots")).length === 0);
});

test("a kept sandbox gets its folder from the next server, and serves no server without it", async () => {
  const [first, second] = [await connect(...VOLUME), await connect(...VOLUME)];
  const box = await first.call("create_sandbox", { keep: true });
  await second.sh(box, "echo second >/work/note");
  await first.client.close();
  await daemon.request("POST", `${toPath(box)}/pause`, {});
  await second.sh(box, "echo again >>/work/note");
  expect(readNote()).toBe("second\nagain\n");
  const other = await connect();
  await expect(other.run(box, "cat /work/note")).rejects.toThrow("other folders");
  await second.call("delete_sandbox", box);
});

test("a suspended server finds its processes, files and folder again", async () => {
  const { transport, call, run, sh } = await connect(...VOLUME, "--pause-after", "3s");
  const box = await call("create_sandbox");
  await sh(box, "busybox mkfifo /dev/shm/word");
  const { process_id } = await run(box, "echo before; cat /dev/shm/word", { background: true });
  const suspend = async () => {
    process.kill(transport.pid!, "SIGSTOP");
    await awaitStatus(box, "PAUSED").finally(() => process.kill(transport.pid!, "SIGCONT"));
  };
  await suspend();
  // Ports and servers return without a call.
  await awaitStatus(box, "RUNNING");
  await suspend();
  await sh(box, "echo after >/dev/shm/word; echo resumed >/work/note");
  expect(readNote()).toBe("resumed\n");
  expect(
    await call("read_output", { ...box, process_id, wait_s: scaled(30_000) / 1_000 }),
  ).toMatchObject({ exit_code: 0, stdout: "before\nafter\n" });
});

test("the next server of a name takes over from a killed one", async () => {
  const killed = await connect("--name", "editor", "--pause-after", "3s");
  const box = await killed.call("create_sandbox");
  await killed.sh(box, "echo kept >/dev/shm/note");
  process.kill(killed.transport.pid!, "SIGKILL");
  await awaitStatus(box, "PAUSED");
  const { call, sh } = await connect("--name", "editor", "--pause-after", "1h");
  expect(await sh(box, "cat /dev/shm/note")).toBe("kept\n");
  expect(await daemon.get(toPath(box))).toMatchObject({ timeout_s: 3_600 });
  await call("delete_sandbox", box);
});

test("a running server keeps its snapshot, and a sandbox that somebody has paused", async () => {
  const expiryMs = scaled(3_000);
  const { client, call, sh } = await connect("--delete-after", `${Math.ceil(expiryMs / 1_000)}s`);
  const box = await call("create_sandbox");
  await sh(box, "echo saved >/dev/shm/note");
  const { snapshot_id: image } = await call("snapshot_sandbox", box);
  await daemon.request("POST", `${toPath(box)}/pause`, {});
  await waitFor("a renewal after the first expiry", async () => {
    await daemon.request("POST", "/v1/retention");
    const { created_at, updated_at } = await daemon.get(`/v1/snapshots/${String(image)}`);
    return Date.parse(String(updated_at)) - Date.parse(String(created_at)) > 2 * expiryMs;
  });
  await awaitStatus(box, "RUNNING");

  // Only the request of a start gives a sandbox its end.
  const { body: own } = await daemon.request("POST", "/v1/sandboxes", { template_id: image });
  expect(own).not.toHaveProperty("delete_after_s");
  await daemon.request("DELETE", toPath(own));
  expect(await sh(await call("create_sandbox", { image }), "cat /dev/shm/note")).toBe("saved\n");
  await client.close();
  await waitFor("the deletions", async () => (await daemon.items("/v1/snapshots")).length === 0);
});

test("the daemon deletes what a killed server has not kept", async () => {
  const { transport, call, fork } = await connect("--pause-after", "3s", "--delete-after", "3s");
  const [box, kept] = [await call("create_sandbox"), await call("create_sandbox", { keep: true })];
  const { snapshot_id } = await call("snapshot_sandbox", { ...box, keep: true });
  await call("snapshot_sandbox", box);
  const stopped = await fork(box);
  await daemon.request("POST", `${toPath(stopped)}/stop`, { grace_s: 0 });
  process.kill(transport.pid!, "SIGKILL");
  await waitFor("the deletions", async () => (await daemon.items("/v1/sandboxes")).length === 1);
  expect(await daemon.items("/v1/sandboxes")).toMatchObject([{ ...kept, status: "RUNNING" }]);
  expect(await daemon.get(`${toPath(box)}?all=true`)).toMatchObject({
    end: { reason: "timed_out", detail: "paused for 3s" },
  });
  await waitFor("the snapshot's end", async () => {
    await daemon.request("POST", "/v1/retention");
    return (await daemon.items("/v1/snapshots")).length === 1;
  });
  expect(await daemon.items("/v1/snapshots")).toMatchObject([{ snapshot_id }]);
  await daemon.request("DELETE", toPath(kept));
  await daemon.request("DELETE", `/v1/snapshots/${String(snapshot_id)}`);
});

test.each([
  ["-v ./app", "such as ./app:/work"],
  ["-v data:/work", "write ./data"],
  ["-v ./no-such-folder:/work", "cannot be mounted"],
  ["-v .:/work -v .:/work/", "/work, which is taken"],
  ["--pause-after 0", "between a second and a year"],
])("mcp refuses %s", async (flags, why) => {
  const args = [await buildExecutable(), "--data-dir", daemon.dataDir, "mcp", ...flags.split(" ")];
  await expect(execa(process.execPath, args, { input: "" })).rejects.toThrow(why);
});
