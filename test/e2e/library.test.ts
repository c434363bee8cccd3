/** `import { Client } from "templatecenter"`: the packed package, against a daemon with guests. */
import { createReadStream } from "node:fs";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import type * as Library from "../../src/client/library/index.ts";
import { waitFor } from "../support/daemon.ts";
import { packBuild } from "../support/packed.ts";
import { cli, daemon, isGone, useCliNode } from "./setup/cli-node.ts";

const dir = await mkdtemp(join(tmpdir(), "tc-library-"));
const project = join(dir, "project");
let library: typeof Library;
let client: Library.Client;
let sandbox: Library.Sandbox;

useCliNode();
beforeAll(async () => {
  const tarball = await packBuild(dir);
  const installed = join(project, "node_modules/templatecenter");
  await mkdir(installed, { recursive: true });
  await writeFile(join(project, "package.json"), '{ "type": "module" }');
  await execa("tar", ["-xf", tarball, "-C", installed, "--strip-components=1"]);
  library = createRequire(join(project, "program.js"))("templatecenter");
  client = new library.Client({ dataDir: daemon.dataDir });
  sandbox = await client.run("web", { name: "first", env: { A: "1" }, labels: { kind: "first" } });
});
afterAll(() => rm(dir, { recursive: true, force: true }));

const PROGRAM = `
import { AppError, Client, type Api, type Sandbox } from "templatecenter";
const client = new Client();
const sandbox: Sandbox = await client.getSandbox("first");
const info: Api.Sandbox = await client.call("GET /v1/sandboxes/{id}", { params: { id: sandbox.id } });
console.log(info.status, (await sandbox.exec(["echo", "hello"])).stdout.trim());
const cat = await sandbox.spawn(["cat"], { stdin: true, cwd: "/", timeoutMs: undefined, onText: (text) => text.trim() });
await cat.write(new Blob(["a"]));
await cat.disconnect();
await (await sandbox.attach(cat.pid)).kill();
(await sandbox.files.watch(".")).close();
(await sandbox.forwardPort(8080)).close();
await client.build(".", { dockerfile: "WRONG" }).catch((error) => console.log(error instanceof AppError));
export async function agent() {
  await sandbox.files.write("a", new ArrayBuffer(1));
  for await (const { path } of await sandbox.files.watch(".")) await sandbox.files.download(path, "a");
  await sandbox.setTimeout({ timeoutMs: 1 });
  await sandbox.rollback(await sandbox.snapshot());
  // @ts-expect-error
  await sandbox.exec("true", { envs: {} });
}
export async function mistakes(error: unknown) {
  // @ts-expect-error
  await client.call("GET /v1/sandbox");
  // @ts-expect-error
  await client.call("GET /v1/sandboxes/{id}");
  // @ts-expect-error
  await client.call("GET /v1/sandboxes", { query: { order: "best" } });
  // @ts-expect-error
  await client.call("POST /v1/volumes", { body: { name: 1 } });
  // @ts-expect-error
  (await client.call("GET /v1/volumes")).volumes;
  // @ts-expect-error
  await client.run("web", { timeout: 1 });
  if (!(error instanceof AppError) || error.code === "sandbox_not_found") return;
  // @ts-expect-error
  error.code === "sandbox_missing";
}`;

test.each([
  ["nodenext", "nodenext"],
  ["bundler", "esnext"],
])(
  "a user's program compiles with %s resolution, runs, and exits by itself",
  async (moduleResolution, module) => {
    const checks = { strict: true, exactOptionalPropertyTypes: true, skipDefaultLibCheck: true };
    const compilerOptions = { ...checks, module, moduleResolution, target: "es2022", types: [] };
    await writeFile(join(project, "tsconfig.json"), JSON.stringify({ compilerOptions }));
    await writeFile(join(project, "program.ts"), PROGRAM);
    await execa("tsc", ["-p", project], { preferLocal: true });
    const env = { TEMPLATECENTER_SERVER: daemon.url };
    const ran = await execa(process.execPath, ["program.js"], { cwd: project, env });
    expect(ran).toMatchObject({ stdout: "RUNNING hello\ntrue", stderr: "" });
  },
);

test("exec passes on input and options, and returns both outputs and the exit code", async () => {
  const script = 'cat; echo " $A $B $PWD $(busybox id -u)"; echo problem >&2; exit 7';
  const options = { input: "ü", env: { B: "2" }, user: "12", working_dir: "/bin" };
  expect(await sandbox.exec(script, options)).toEqual({
    exitCode: 7,
    stdout: "ü 1 2 /bin 12\n",
    stderr: "problem\n",
  });
  expect(await sandbox.exec("cat", { input: "" })).toMatchObject({ exitCode: 0, stdout: "" });
});

test("an abort, or too much output, kills the command", async () => {
  const stop = new AbortController();
  const options = { signal: stop.signal, onStdout: () => stop.abort("enough") };
  await expect(sandbox.exec("echo ready; sleep 1000", options)).rejects.toBe("enough");
  await expect(sandbox.exec("echo 12345; sleep 1000", { maxOutputBytes: 5 })).rejects.toMatchObject(
    { code: "payload_too_large" },
  );
  await waitFor(
    "their end",
    async () => !(await sandbox.exec("busybox ps")).stdout.includes("sleep 1000"),
  );
});

test("files are written, read, listed and deleted", async () => {
  const { files } = sandbox;
  const bytes = Buffer.alloc(300_000, Buffer.from([0, 255, 10]));
  await files.write("/work/a b&ü", bytes, { mode: "600" });
  expect(bytes.equals(await files.read("/work/a b&ü"))).toBe(true);
  await files.write("/work/copy", files.readStream("/work/a b&ü"));
  await files.write("/work/empty", "");
  expect(await files.info("/work/a b&ü")).toMatchObject({ mode: 0o600 });
  const sizes = (await files.list("/work")).map(({ size_bytes }) => size_bytes);
  expect(sizes.sort()).toEqual([0, bytes.length, bytes.length]);
  await files.delete("/work");
  await expect(files.read("/work/copy")).rejects.toMatchObject({ code: "file_not_found" });
});

test("a source that cannot be read gives its own error, and leaves the file as it was", async () => {
  await sandbox.files.write("/kept", "before");
  const write = sandbox.files.write("/kept", createReadStream(join(dir, "missing")));
  await expect(write).rejects.toMatchObject({ code: "ENOENT" });
  expect(await sandbox.files.readText("/kept")).toBe("before");
  // A socket can be found, and not even root can open it.
  const copy = await cli("cp", join(daemon.dataDir, "templatecenter.sock"), "first:/kept");
  expect(copy.stderr).toContain("cannot be read");
  expect(await sandbox.files.readText("/kept")).toBe("before");
  await writeFile(join(dir, "new"), "after");
  await cli("cp", join(dir, "new"), "first:/kept");
  expect(await sandbox.files.readText("/kept")).toBe("after");
});

test("a sandbox keeps its files through a pause, and its fork has a copy", async () => {
  await sandbox.files.write("/note", "original");
  expect(await sandbox.pause()).toMatchObject({ status: "PAUSED" });
  await sandbox.resume();
  const [copy] = await sandbox.fork();
  expect((await copy.exec("cat /note; echo changed >/note")).stdout).toBe("original");
  expect(await sandbox.files.readText("/note")).toBe("original");
  await copy.delete();
  await copy.delete();
  expect(await client.listSandboxes({ label: "kind=first" })).toMatchObject([{ name: "first" }]);
});

test("a main command reaches another sandbox by its name in a network", async () => {
  const network = await client.createNetwork("back", { internal: true });
  await network.connect(sandbox, { aliases: ["site"] });
  const command = "busybox wget -qO- http://site:8080/; exit 3";
  const visitor = await client.run("web", { command, networks: [{ name: network.name }] });
  expect(await visitor.wait()).toBe(3);
  expect(await visitor.logs()).toContain("hello from a sandbox\n");
  await visitor.delete();
  await network.pause();
  expect(await sandbox.info()).toMatchObject({ status: "PAUSED" });
  await network.resume();
  const [copy] = await network.fork();
  const { members } = await copy!.info();
  expect(members).toHaveLength(1);
  await (await client.getSandbox(members[0]!.sandbox_id)).delete();
  await network.disconnect(sandbox);
  await (await client.getNetwork("back")).delete();
  expect(await client.listNetworks()).toMatchObject([{ name: copy!.name }]);
});

test("errors have a class, a code and the invalid fields, and a failed run leaves nothing", async () => {
  await expect(client.getSandbox("nobody")).rejects.toBeInstanceOf(library.AppError);
  await expect(client.run("web", { timeout_s: 0 })).rejects.toMatchObject({
    code: "invalid_request",
    meta: { errors: [{ pointer: "/timeout_s" }] },
  });
  await expect(client.run("web", { signal: AbortSignal.abort("early") })).rejects.toBe("early");
  await expect(client.run("web", { name: "failed", command: ["missing"] })).rejects.toMatchObject({
    code: "command_not_found",
  });
  expect(await isGone("failed")).toBe(true);
});
