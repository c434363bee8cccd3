/** An MCP server whose calls overlap or are cancelled, and whose sandbox stops or moves. */
import { once } from "node:events";
import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { type Socket, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Row, type TestDaemon, waitFor } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { connectMcp } from "./setup/mcp-client.ts";
import { addTemporaryMember } from "./setup/temporary-member.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-mcp-project-"));
const VOLUME = ["-v", `${dir}:/work`];
let daemon: TestDaemon;

const connect = (...flags: string[]) => connectMcp(daemon, "--image", "web", ...flags);
const toPath = (box: Row) => `/v1/sandboxes/${String(box["sandbox_id"])}`;
const readNote = () => readFileSync(join(dir, "note"), "utf8");
const countCommands = async (box: Row, text: string) =>
  (await daemon.items(`${toPath(box)}/processes`)).filter((one) =>
    String(one["command"]).includes(text),
  ).length;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true });
});

test("edits of one file of the user through two sandboxes at once all arrive", async () => {
  const lines = Array.from({ length: 10 }, (_, index) => `line ${index}\n`);
  writeFileSync(join(dir, "note"), lines.join(""));
  const { call, fork } = await connect(...VOLUME);
  const box = await call("create_sandbox");
  const boxes = [box, await fork(box)];
  await Promise.all(
    lines.map((line, index) => {
      const edit = { path: "/work/note", old_text: line, new_text: line.toUpperCase() };
      return call("edit_file", { ...boxes[index % 2], ...edit });
    }),
  );
  expect(readNote()).toBe(lines.join("").toUpperCase());
});

test("a call boots a stopped sandbox, and writes into the user's folder", async () => {
  const { call, callTool, sh } = await connect(...VOLUME);
  const box = await call("create_sandbox");
  await call("write_file", { ...box, path: "/own", content: "on the disk" });
  await sh(box, "busybox sync");
  await daemon.request("POST", `${toPath(box)}/stop`, { grace_s: 0 });
  const results = await Promise.all([
    callTool("write_file", { ...box, path: "/work/note", content: "after the stop" }),
    callTool("read_file", { ...box, path: "/own" }),
  ]);
  expect(results).toMatchObject([
    { structuredContent: { size_bytes: 14 } },
    { structuredContent: { content: "on the disk" } },
  ]);
  expect(JSON.stringify(results).match(/booted again/g)).toHaveLength(1);
  expect(readNote()).toBe("after the stop");
});

test("an error names the tool's argument, and changes nothing", async () => {
  writeFileSync(join(dir, "note"), "precious");
  const { call } = await connect(...VOLUME);
  await expect(call("create_sandbox", { memory: "lots" })).rejects.toThrow('"memory must be');
  await expect(call("create_sandbox", { secrets: ["a b"] })).rejects.toThrow('"secrets[0].name');
  await expect(call("delete_sandbox", { sandbox_id: "none" })).rejects.toThrow("list_sandboxes");
  const box = await call("create_sandbox");
  const text = { ...box, path: "/work/note", content: "hello", encoding: "base64" };
  await expect(call("write_file", text)).rejects.toThrow("content is not base64");
  expect(readNote()).toBe("precious");
});

test("a cancelled call leaves neither its command nor its sandbox", async () => {
  const { client, call, sh } = await connect("--name", "cancels", ...VOLUME);
  const cancel = async (name: string, input: Row, hasBegun: () => Promise<boolean>) => {
    const cancelling = new AbortController();
    const options = { signal: cancelling.signal, timeout: scaled(120_000) };
    const calling = client.callTool({ name, arguments: input }, options).catch(() => "cancelled");
    // Without pauses, because the call may last only a moment.
    while (!(await hasBegun()));
    cancelling.abort();
    expect(await calling).toBe("cancelled");
  };
  const countSandboxes = async () => (await daemon.items("/v1/sandboxes?owner=mcp:cancels")).length;
  await cancel("create_sandbox", { keep: true }, async () => (await countSandboxes()) > 0);
  await waitFor("the deletion", async () => (await countSandboxes()) === 0);

  const box = await call("create_sandbox");
  // With a shell that never gets ready, also the start of a background command lasts.
  await sh(box, "echo 'exec sleep 700' >/bin/bash; busybox chmod +x /bin/bash");
  for (const background of [false, true]) {
    const input = { ...box, command: "sleep 600", timeout_s: 600, background };
    await cancel("run_command", input, async () => (await countCommands(box, "sleep 600")) > 0);
    await waitFor("the kill", async () => (await countCommands(box, "sleep 600")) === 0);
  }
});

test("commands and the folder continue through a restart of the daemon", async () => {
  const { call, run, sh, progress } = await connect(...VOLUME);
  const box = await call("create_sandbox");
  await sh(box, "busybox mkfifo /tmp/front /tmp/back");
  // Each command writes until the server has it again.
  const wait = (name: string) =>
    `while sleep 0.2; do echo ${name} $(cat /tmp/phase); done & read code </tmp/${name}; kill $!; exit $code`;
  const { process_id } = await run(box, wait("back"), { background: true });
  const front = run(box, wait("front"), { timeout_s: 600 });
  await waitFor("the output", () => progress.includes("front"));
  await daemon.kill();
  await daemon.start();
  await sh(box, "echo later >/tmp/phase");
  await waitFor("the new connection", () => progress.includes("front later"));
  await sh(box, "echo 3 >/tmp/back; echo 4 >/tmp/front; echo restarted >/work/note");
  expect(await front).toMatchObject({ exit_code: 4 });
  expect(await front).not.toHaveProperty("warning");
  expect(
    await call("read_output", { ...box, process_id, wait_s: scaled(30_000) / 1_000 }),
  ).toMatchObject({ exit_code: 3, stdout: expect.stringContaining("back later") });
  expect(readNote()).toBe("restarted\n");
});

test.each(["daemon", "server"])(
  "a write that the %s's death interrupts leaves the user's file as it was",
  async (victim) => {
    writeFileSync(join(dir, "note"), "precious");
    const { call, transport } = await connect(...VOLUME);
    const box = await call("create_sandbox");
    const input = { ...box, path: "/work/note", content: "x".repeat(8e6) };
    const writing = call("write_file", input).catch(() => "interrupted");
    // The server has the new content in a file without a name.
    const descriptors = `/proc/${transport.pid}/fd`;
    const isWriting = () =>
      readdirSync(descriptors).some((fd) => {
        const found = statSync(join(descriptors, fd), { throwIfNoEntry: false });
        return found?.isFile() === true && found.nlink === 0 && found.size > 0;
      });
    await expect.poll(isWriting, { interval: 1, timeout: scaled(60_000) }).toBe(true);
    if (victim === "server") process.kill(transport.pid!, "SIGKILL");
    else await daemon.kill();
    expect(await writing).toBe("interrupted");
    if (victim === "daemon") {
      await expect(call("list_sandboxes")).rejects.toThrow("for the user: start it with");
      await daemon.start();
      const read = await call("read_file", { ...box, path: "/work/note" });
      expect(read).toMatchObject({ content: "precious" });
    } else await daemon.request("DELETE", toPath(box));
    expect([readdirSync(dir), readNote()]).toEqual([["note"], "precious"]);
  },
);

test.each([
  ["closes each connection", (socket: Socket) => socket.destroy()],
  ["says something else", (socket: Socket) => socket.end("hello")],
])("a call fails while a process that %s has the folders' socket", async (_, respond) => {
  const first = await connect(...VOLUME);
  const box = await first.call("create_sandbox", { keep: true });
  await first.client.close();
  const name = `templatecenter-mcp-${String(box["sandbox_id"])}`;
  const holder = createServer(respond);
  onTestFinished(() => void holder.close());
  await once(holder.listen(`\0${name}`), "listening");
  const { call } = await connect(...VOLUME);
  const write = () => call("write_file", { ...box, path: "/work/note", content: name });
  await expect(write()).rejects.toThrow(`has the socket @${name}`);
  holder.close();
  await write();
  expect(readNote()).toBe(name);
  await call("delete_sandbox", box);
});

test("a sandbox keeps its folder, its command and its end on another node", async () => {
  const other = await addTemporaryMember(daemon);
  const { client, call, run, sh } = await connect(...VOLUME, "--delete-after", "1h");
  const box = await call("create_sandbox");
  const { snapshot_id } = await call("snapshot_sandbox", box);
  const snapshotPath = `/v1/snapshots/${String(snapshot_id)}`;
  expect(await other.request("POST", `${snapshotPath}/renew`)).toMatchObject({ status: 204 });

  // The template is limited to its node, and a sandbox of a snapshot is not.
  const copy = await call("create_sandbox", { image: snapshot_id });
  await sh(copy, "busybox mkfifo /tmp/code");
  const { process_id } = await run(copy, "read code </tmp/code; exit $code", { background: true });
  await daemon.request("POST", `${toPath(copy)}/move`, { node: "b" });
  expect(await daemon.get(toPath(copy))).toMatchObject({ node_id: "b", delete_after_s: 3_600 });
  await call("write_file", { ...copy, path: "/work/note", content: "moved" });
  expect(readNote()).toBe("moved");
  await call("read_output", { ...copy, process_id });
  await sh(copy, "echo 5 >/tmp/code");
  expect(
    await call("read_output", { ...copy, process_id, wait_s: scaled(30_000) / 1_000 }),
  ).toMatchObject({ exit_code: 5 });
  await client.close();
});
