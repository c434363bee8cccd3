/** What an interactive agent needs of the library, with real guests. */
import * as fs from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { execa } from "execa";
import { afterAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { Client, type Process, type Sandbox } from "../../src/client/library/index.ts";
import { waitFor } from "../support/daemon.ts";
import { daemon, useCliNode } from "./setup/cli-node.ts";

const dir = await fs.mkdtemp(join(tmpdir(), "tc-library-"));
const INVALID = { code: "invalid_request" };
let client: Client;
let sandbox: Sandbox;

useCliNode();
beforeEach(async () => {
  client = new Client({ dataDir: daemon.dataDir });
  sandbox = await client.run("web", {
    command: ["sleep", "9999"],
    cwd: "/work",
    timeoutMs: 3_599_001,
  });
  // Unlike `afterEach`, this runs after a test has let a stopped daemon continue.
  onTestFinished(() => sandbox.delete());
});
afterAll(() => fs.rm(dir, { recursive: true, force: true }));

const output = async (script: string) => (await sandbox.exec(script)).stdout;
const untilOutput = (process: Process, text: string) =>
  waitFor(text, async () => process.stdout.includes(text));

test("cwd and both timeouts are honoured, and a timeout keeps the earlier output", async () => {
  expect((await sandbox.exec("pwd", { cwd: "/bin", timeoutMs: 0 })).stdout).toBe("/bin\n");
  const results = await Promise.all(
    [{ timeoutMs: 3_500 }, { timeout_s: 3 }].map((limit) =>
      sandbox.exec("echo early; sleep 1000", limit),
    ),
  );
  for (const result of results)
    expect(result).toEqual({ exitCode: 137, stdout: "early\n", stderr: "", timedOut: true });
  for (const wrong of [
    { timeoutMs: NaN },
    { timeoutMs: 1, timeout_s: 1 },
    { cwd: "/", working_dir: "/bin" },
  ])
    await expect(sandbox.exec("true", wrong)).rejects.toMatchObject(INVALID);
});

test("a background command gets later input in order, and streams whole characters", async () => {
  let streamed = "";
  const cat = await sandbox.spawn(["cat"], {
    stdin: true,
    input: "a",
    onText: (text) => (streamed += text),
  });
  await cat.write(Uint8Array.of(0x62, 0xc3));
  await untilOutput(cat, "ab");
  expect(streamed).toBe("ab");
  await Promise.all([cat.write(new Blob([Uint8Array.of(0xbc)])), cat.write("c"), cat.endInput()]);
  expect(await cat.wait()).toEqual({ exitCode: 0, stdout: "abüc", stderr: "" });
  expect(streamed).toBe("abüc");
});

test("another client finds a command by its pid, and continues with it", async () => {
  const first = await sandbox.spawn("read a; read b; echo $a $b; exit 4", { stdin: true });
  await first.write("one\n");
  await first.disconnect();
  await expect(first.wait()).rejects.toThrow("disconnected");
  const same = await new Client({ server: daemon.url }).getSandbox(sandbox.id);
  expect((await same.listProcesses()).map(({ pid }) => pid)).toContain(first.pid);
  const second = await same.attach(first.pid);
  await second.write("two\n");
  expect(await second.wait()).toMatchObject({ exitCode: 4, stdout: "one two\n" });
  await expect(same.attach(30_000)).rejects.toMatchObject({ code: "not_found" });
});

test("disconnect delivers the rest of the input, and rejects if the input stalls", async () => {
  const [flowing, stalling] = [new PassThrough(), new PassThrough()];
  const whole = await sandbox.spawn("cat >/tmp/got; echo end >>/tmp/got", { input: flowing });
  const disconnecting = whole.disconnect();
  await sandbox.exec("true");
  flowing.end("late\n");
  await disconnecting;
  await expect.poll(async () => (await sandbox.exec("cat /tmp/got")).stdout).toBe("late\nend\n");
  const cut = await sandbox.spawn("cat", { input: stalling });
  await expect(cut.disconnect()).rejects.toThrow("has not got all of its input");
  await cut.kill();
});

test("an abort whose kill does not arrive says that the command may still run", async () => {
  const stop = new AbortController();
  const command = await sandbox.spawn("sleep 1000", { signal: stop.signal });
  daemon.signal("SIGSTOP");
  onTestFinished(() => daemon.signal("SIGCONT"));
  stop.abort("enough");
  await expect(command.wait()).rejects.toMatchObject({
    code: "sandbox_unavailable",
    cause: "enough",
  });
});

test("a background command keeps the end of long output, and takes signals", async () => {
  const talker = await sandbox.spawn("echo üüü; exec sleep 1000", { maxOutputBytes: 4 });
  await untilOutput(talker, "\n");
  await expect(talker.write("lost")).rejects.toThrow("stdin: true");
  await talker.signal("SIGTERM");
  expect(await talker.wait()).toMatchObject({ exitCode: 143, stdout: "ü\n", truncated: true });
});

test("a terminal has a size that changes", async () => {
  const shell = await sandbox.spawn(["sh"], { terminal: true });
  await shell.write("busybox stty size\n");
  await untilOutput(shell, "24 80");
  await shell.resize({ columns: 100, rows: 30 });
  await shell.write("busybox stty size\n");
  await untilOutput(shell, "30 100");
  await shell.kill();
  expect((await shell.wait()).exitCode).toBe(137);
});

test("an input that breaks off, or an abort during the start, kills the command", async () => {
  async function* input() {
    yield "half";
    throw new Error("broken source");
  }
  await expect(sandbox.exec("cat; echo >/whole", { input: input() })).rejects.toThrow(
    "broken source",
  );
  const stop = new AbortController();
  const aborted = sandbox.exec("sleep 1000", { signal: stop.signal });
  stop.abort("early");
  await expect(aborted).rejects.toBe("early");
  await waitFor("only the main command", async () => (await sandbox.listProcesses()).length === 1);
  expect(await sandbox.files.exists("/whole")).toBe(false);
});

test("relative paths mean what they mean in a command", async () => {
  const { files } = sandbox;
  await files.mkdir("made/inner", { user: "12" });
  await files.mkdir("made/inner");
  await files.write("made/a", new Blob(["blob"]));
  await files.write("~/b", Uint8Array.of(33).buffer);
  await files.rename("made/a", "moved/c");
  await expect(files.write("moved/c", 7 as never)).rejects.toThrow("content must be a string");
  expect(await output("cat moved/c ~/b")).toBe("blob!");
  expect(await files.list("made")).toMatchObject([{ path: "/work/made/inner", uid: 12 }]);
  await expect(files.rename("missing", "new/a")).rejects.toMatchObject({ code: "file_not_found" });
  await expect(files.mkdir("moved/c")).rejects.toThrow("/work/moved/c");
  for (const path of ["", ".", "./", "made/..", "~/"])
    await expect(files.delete(path)).rejects.toMatchObject(INVALID);
  await files.delete("made");
  expect(await files.list(".")).toMatchObject([{ name: "moved" }]);
});

test("a folder is copied to the sandbox and back", async () => {
  const { files } = sandbox;
  const [from, to] = [join(dir, "from"), join(dir, "to")];
  await fs.mkdir(join(from, "sub/empty"), { recursive: true });
  await fs.writeFile(join(from, "sub", "ü ".repeat(60)), Buffer.alloc(700_001, "abc"));
  await fs.writeFile(join(from, "run"), "#!/bin/sh\necho ran", { mode: 0o700 });
  await fs.writeFile(join(from, ".env"), "private");
  await fs.symlink("../run", join(from, "sub/link"));
  await files.upload(from, "copy", { user: "12", filter: (path) => path !== ".env" });
  expect(await output("copy/sub/link; busybox find copy ! -user 12")).toBe("ran\n");
  await output(
    "busybox ln -s /work copy/out; busybox ln -s copy alias; busybox ln copy/run copy/twin",
  );
  expect(await files.download("alias", to)).toEqual({ skipped: ["out"] });
  const { stdout } = await execa("diff", ["-r", "--no-dereference", from, to], {
    reject: false,
    env: { LC_ALL: "C" },
  });
  expect(stdout).toBe(`Only in ${from}: .env\nOnly in ${to}: twin`);

  // A replaced file keeps its owner, alone or in a folder.
  await files.upload(join(from, "run"), "copy/run");
  await files.upload(join(from, "sub"), "copy/sub");
  expect(await output("busybox find copy/run copy/sub -type f ! -user 12")).toBe("");

  await files.upload(join(from, "sub/empty"), "empty");
  expect(await files.list("empty")).toEqual([]);
  await files.upload(join(from, "run"), "single");
  await files.download("single", join(dir, "new/single"));
  expect(await fs.stat(join(dir, "new/single"))).toMatchObject({ mode: 0o100700, size: 18 });
  await files.download("copy", join(dir, "part"), { filter: (path) => path !== "sub" });
  expect((await fs.readdir(join(dir, "part"))).sort()).toEqual(["run", "twin"]);
});

test("an archive may be gzipped, and belongs to the user", async () => {
  const { files } = sandbox;
  await output(
    "mkdir -p /t/a; head -c 300000 /dev/urandom >/t/a/b; busybox tar -cf /t.tar -C /t a/b",
  );
  const packed = gzipSync(await buffer(files.readStream("/t.tar")));
  const options = { archive: true, create: true };
  await files.write("/plain", packed, options);
  await files.write("/owned", packed, { ...options, user: "12:13" });
  expect(await output("busybox stat -c %u:%g /plain/a/b /owned /owned/a /owned/a/b")).toBe(
    "0:0\n12:13\n12:13\n12:13\n",
  );
  expect(await output("busybox diff -r /t /plain && busybox diff -r /t /owned && echo same")).toBe(
    "same\n",
  );
  await expect(files.write("/cut", packed.subarray(0, 9_000), options)).rejects.toThrow(
    "ends too early",
  );
  await expect(files.write("/cut", Buffer.from("fd377a585a00", "hex"), options)).rejects.toThrow(
    "with xz",
  );
  await expect(files.write("/plain", packed, { archive: true, user: "missing" })).rejects.toThrow(
    "no user",
  );
});

async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

test("a watch reports changes until it is closed, aborted, or its folder is removed", async () => {
  const { files } = sandbox;
  await files.mkdir("seen/sub");
  const stop = new AbortController();
  const [watch, closed, aborted] = await Promise.all([
    files.watch("seen", { recursive: true }),
    files.watch("seen"),
    files.watch("seen", { signal: stop.signal }),
  ]);
  const none = collect(closed);
  closed.close();
  expect(await none).toEqual([]);
  stop.abort("enough");
  await output("echo >seen/sub/a; busybox rm -r seen");
  await expect(collect(aborted)).rejects.toBe("enough");
  expect((await collect(watch)).map(({ type, path }) => `${type} ${path}`)).toEqual([
    "created sub/a",
    "written sub/a",
    "removed sub/a",
    "removed sub",
  ]);
  await expect(files.watch("/bin/busybox")).rejects.toThrow("must be a folder");
});

test("a sandbox gets a new timeout", async () => {
  expect(await sandbox.info()).toMatchObject({ timeout_s: 3_600 });
  const before = Date.now();
  const { end_at } = await sandbox.setTimeout({ timeoutMs: 900_000 });
  expect(Date.parse(end_at!) - 900_000).toSatisfy(
    (from: number) => from >= before && from <= Date.now(),
  );
  expect(await sandbox.setTimeout({ timeout_s: null })).not.toHaveProperty("end_at");
  await expect(sandbox.setTimeout(60_000 as never)).rejects.toThrow("{ timeoutMs }");
});

test("a snapshot starts sandboxes and undoes changes, and a port has an address", async () => {
  const web = await client.run("web");
  const { url } = await web.forwardPort(8080);
  const snapshot = await web.snapshot({ display_name: "before" });
  await web.files.write("/later", "");
  await web.rollback(snapshot);
  expect(await web.files.exists("/later")).toBe(false);
  expect(await (await fetch(url)).text()).toContain("hello from a sandbox");
  const copy = await client.run(snapshot.id);
  expect(await client.listSnapshots()).toMatchObject([{ snapshot_id: snapshot.id }]);
  await Promise.all([web.delete(), copy.delete()]);
  await expect(fetch(url)).rejects.toThrow();
  await (await client.getSnapshot("before")).delete();
  await expect(snapshot.info()).rejects.toMatchObject({ code: "snapshot_not_found" });
});

test("a Dockerfile is built, fails with its output, or is cancelled", async () => {
  const size = { cpu: "1000m", memory: "128Mi", writable_layer_size: "64Mi", idle: true };
  await fs.writeFile(join(dir, "note"), "copied ");
  await fs.writeFile(
    join(dir, "Dockerfile"),
    "FROM web\nARG A\nWORKDIR /app\nCOPY note .\nRUN echo $A >>note",
  );
  const lines: string[] = [];
  const template = await client.build(dir, {
    ...size,
    name: "built",
    buildArgs: { A: "1" },
    onLog: (line) => lines.push(line),
  });
  expect(lines.join("\n")).toContain("[3/3] RUN");
  const built = await client.run("built");
  await built.stop();
  expect(await built.files.readText("note")).toBe("copied 1\n");
  await built.delete();
  await template.delete();

  const build = (step: string, more = {}) =>
    client.build(dir, { ...size, dockerfile: `FROM web\nRUN ${step}`, ...more });
  await expect(build("echo $((6*7)) errors; exit 1")).rejects.toThrow("42 errors");
  await expect(build("--mount=type=secret,id=KEY,required true")).rejects.toThrow("option secrets");
  await expect(build("true", { memroy: "1Gi" })).rejects.toThrow("memroy");
  const stop = new AbortController();
  const onLog = (line: string) => line.includes("RUN") && stop.abort("enough");
  await expect(build("sleep 1000", { signal: stop.signal, onLog })).rejects.toBe("enough");
  await waitFor("the cancellation", async () =>
    (await client.call("GET /v1/jobs")).items.every(({ status }) => status !== "RUNNING"),
  );
});

test("an unknown option is refused, by the library or by the daemon", async () => {
  const network = await client.createNetwork("options");
  const secret = await client.createSecret("OPTIONS", {
    value: "a-test-value",
    hosts: ["example.test"],
  });
  const wrong = { envs: "1" } as never;
  for (const call of [
    () => client.run("web", wrong),
    () => client.listSandboxes(wrong),
    () => client.listSnapshots(wrong),
    () => client.createNetwork("other", wrong),
    () => client.createSecret("OTHER", wrong),
    () => secret.update(wrong),
    () => network.connect(sandbox, wrong),
    () => network.fork(wrong),
    () => sandbox.files.write("/a", "", wrong),
    ...(["pause", "resume", "stop", "start", "fork", "snapshot", "changeEgress"] as const).map(
      (name) => () => sandbox[name](wrong),
    ),
  ])
    await expect(call(), String(call)).rejects.toHaveProperty(
      "meta.errors",
      expect.arrayContaining([expect.objectContaining({ pointer: "/envs" })]),
    );
  expect(() => new Client({ url: daemon.url } as never)).toThrow(
    "new Client has no option url; did you mean server?",
  );
  await expect(sandbox.exec("true", wrong)).rejects.toThrow("no option envs; did you mean env?");
  expect(() => sandbox.files.readStream("/etc/hosts", wrong)).toThrow("has no option envs");
  for (const call of [
    () => sandbox.files.readText("/etc/hosts", wrong),
    () => client.call("GET /v1/networks", wrong),
    () => network.delete(...([wrong] as unknown as [])),
  ])
    await expect(call(), String(call)).rejects.toThrow("has no option envs; leave it out");
});

test("commands and calls outlast a restart of the daemon, and a watch reports its end", async () => {
  const cat = await sandbox.spawn(["cat"], { stdin: true, input: "before " });
  const watch = await sandbox.files.watch(".");
  await daemon.stop();
  const meanwhile = [cat.write("during"), sandbox.files.write("restart", ""), sandbox.exec("true")];
  await Promise.all([...meanwhile, daemon.start()]);
  await cat.endInput();
  expect(await cat.wait()).toMatchObject({ exitCode: 0, stdout: "before during" });
  await expect(collect(watch)).rejects.toMatchObject({ name: "AppError" });
});

test("a pause fails a watch, which would miss changes", async () => {
  const watch = await sandbox.files.watch(".");
  await sandbox.pause();
  await expect(collect(watch)).rejects.toMatchObject({ name: "AppError" });
});
