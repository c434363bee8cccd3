/** The files, background commands and restrictions of `templatecenter mcp`, with real guests. */
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { startFakeRegistry } from "../support/fake-registry.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { connectMcp } from "./setup/mcp-client.ts";

let daemon: TestDaemon;
const connect = (...flags: string[]) => connectMcp(daemon, "--image", "web", ...flags);
const getSandbox = (box: Row) => daemon.get(`/v1/sandboxes/${String(box["sandbox_id"])}`);

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  for (const name of ["OPEN", "CLOSED"])
    await daemon.request("POST", "/v1/secrets", { name, value: "12345678", hosts: ["a.test"] });
});
afterAll(() => daemon.remove());

test("edits keep a file's bytes, mode, owner and links, also at once and on a full disk", async () => {
  const { call, sh } = await connect();
  const box = await call("create_sandbox");
  await sh(
    box,
    `printf 'caf\\351\\r\\none\\r\\ntwo\\r\\n' >/tmp/file; cd /tmp; busybox ln file hard
    busybox ln -s file link; busybox chown 7:8 file; busybox chmod 4750 file`,
  );
  const edit = (path: string, old_text: string, new_text: string) =>
    call("edit_file", { ...box, path, old_text, new_text });
  await Promise.all([edit("/tmp/link", "one\n", "1\n1\n"), edit("/tmp/file", "two", "2")]);
  await expect(edit("/tmp/file", "1", "3")).rejects.toThrow("more than once");
  await expect(edit("/tmp/none", "1", "3")).rejects.toThrow("/tmp/none");
  await expect(edit("/dev/zero", "1", "3")).rejects.toThrow("change it with a command");
  expect(await call("read_file", { ...box, path: "/tmp/hard" })).toEqual({
    content: btoa("caf\xe9\r\n1\r\n1\r\n2\r\n"),
    encoding: "base64",
  });
  expect(await sh(box, "cd /tmp; busybox stat -c '%a %u:%g %F' file link")).toBe(
    "4750 7:8 regular file\n777 0:0 symbolic link\n",
  );

  await sh(box, "busybox mount -t tmpfs -o size=8k small /tmp; echo precious >/tmp/file");
  await expect(edit("/tmp/file", "precious", "x".repeat(20_000))).rejects.toThrow("disk is full");
  expect(await sh(box, "cat /tmp/file")).toBe("precious\n");
  const whole = { ...box, path: "/tmp/file", content: "x".repeat(20_000) };
  await expect(call("write_file", whole)).rejects.toThrow("disk is full");
  expect(await sh(box, "cat /tmp/file")).toBe("precious\n");
});

test("paths begin where commands do, and a picture comes as a picture", async () => {
  const { call, callTool, sh } = await connect();
  const box = await call("create_sandbox", { env: { HOME: "/tmp/home" } });
  await call("write_file", { ...box, path: "a/one", content: "1" });
  await call("write_file", { ...box, path: "~/two", content: "2" });
  expect(await sh(box, "cat one /tmp/home/two", { working_dir: "a" })).toBe("12");

  for (const size of [100, 100_000]) {
    const picture = Buffer.concat([Buffer.from("89504e470d0a1a0a", "hex"), Buffer.alloc(size, 7)]);
    const [file, data] = [{ ...box, path: "chart" }, picture.toString("base64")];
    await call("write_file", { ...file, content: data, encoding: "base64" });
    const { content } = await callTool("read_file", file);
    expect(content[1]).toEqual({ type: "image", mimeType: "image/png", data });
    expect(JSON.stringify(content[0]).length).toBeLessThan(300);
    // A program still gets the bytes, by following the offsets.
    const parts: Buffer[] = [];
    for (let offset: unknown = 0; offset !== undefined;) {
      const part = await call("read_file", { ...file, offset });
      parts.push(Buffer.from(String(part["content"]), part["encoding"] as BufferEncoding));
      offset = part["next_offset"];
    }
    expect(Buffer.concat(parts).equals(picture)).toBe(true);
  }
});

test("a background command has output and an exit code, also in a fork and for the next server", async () => {
  const { client, call, run, sh, fork, progress } = await connect();
  const box = await call("create_sandbox", { keep: true });
  const background = { background: true };
  expect(await run(box, "cd /tmp && no-such-server", background)).toMatchObject({
    started: false,
    exit_code: 127,
    stderr: expect.stringContaining("no-such-server"),
  });
  await sh(box, "busybox mkfifo /tmp/code");
  const waiting = "echo begun; read code </tmp/code; echo ended >&2; exit $code";
  const { process_id, ...started } = await run(box, waiting, background);
  expect(started).toMatchObject({ started: true, running: true });
  await expect
    .poll(() => call("read_output", { ...box, process_id }))
    .toEqual({ running: true, stdout: "begun\n", stderr: "" });

  const copy = await fork(box);
  const wait_s = scaled(30_000) / 1_000;
  await sh(copy, "echo 7 >/tmp/code");
  expect(await call("read_output", { ...copy, process_id, wait_s })).toEqual({
    running: false,
    exit_code: 7,
    stdout: "begun\n",
    stderr: "ended\n",
  });
  await expect(call("read_output", { ...box, process_id: 9_999 })).rejects.toThrow("9999");

  const long = run(copy, "echo step 1; read code </tmp/code");
  await expect.poll(() => progress).toContain("step 1");
  await sh(copy, "echo >/tmp/code");
  await long;
  await client.close();

  const next = await connect();
  expect(await next.call("stop_command", { ...box, process_id })).toMatchObject({
    running: false,
    exit_code: 143,
  });
  expect(await next.call("list_sandboxes")).toMatchObject({
    sandboxes: [
      { ...copy, forked_from: box["sandbox_id"] },
      { ...box, image: "web", kept: true, created_here: false },
    ],
  });
  for (const one of [box, copy]) await next.call("delete_sandbox", one);
});

test("an agent widens its server's options through no argument, snapshot, fork or kept sandbox", async () => {
  const free = await connect();
  expect(free.client.getInstructions()).not.toMatch(/CLOSED|OPEN/);
  await expect(free.call("create_sandbox", { secrets: ["CLOSED"] })).rejects.toThrow("--secret");
  const trusted = await connect("--secret", "CLOSED");
  expect(trusted.client.getInstructions()).toMatch(/default image is web.*CLOSED/s);
  const withSecret = await trusted.call("create_sandbox", { keep: true });
  const open = await free.call("create_sandbox", { keep: true });
  const { snapshot_id: secretImage } = await trusted.call("snapshot_sandbox", withSecret);
  const { snapshot_id: openImage } = await free.call("snapshot_sandbox", open);
  await expect(free.call("create_sandbox", { image: secretImage })).rejects.toThrow("--secret");
  await expect(free.run(withSecret, "true")).rejects.toThrow("--secret");

  const flags = ["--secret", "OPEN", "--http", "deny POST a.test", "--allow-out", "a.test"];
  const { client, call, run, fork } = await connect(...flags);
  expect(client.getInstructions()).not.toContain("CLOSED");
  await expect(call("create_sandbox", { secrets: ["CLOSED"] })).rejects.toThrow("--secret");
  await expect(call("create_sandbox", { image: secretImage })).rejects.toThrow("--secret");
  await expect(run(withSecret, "true")).rejects.toThrow("--secret");
  await expect(call("fork_sandbox", open)).rejects.toThrow("--http");
  expect(await call("list_sandboxes")).toEqual({ sandboxes: [] });

  const box = await call("create_sandbox", { image: openImage, keep: true });
  const copy = await fork(box);
  expect(await getSandbox(copy)).toMatchObject({
    egress: { secrets: [{ name: "OPEN" }], rules: [{ action: "deny", host: "a.test" }] },
    network: { allow_internet_access: false, allow_out: ["a.test"] },
  });
  await expect((await connect("--no-secrets")).run(box, "true")).rejects.toThrow("OPEN");
  const same = await connect(...flags);
  expect(await same.sh(box, "echo $OPEN")).toContain("tc_placeholder_");
  await daemon.request("POST", "/v1/networks", { name: "shared" });
  await daemon.request("PUT", `/v1/sandboxes/${String(box["sandbox_id"])}/networks/shared`, {});
  await expect(same.run(box, "true")).rejects.toThrow("private network");
  for (const { sandbox_id } of [withSecret, open, box, copy])
    await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
});

test("with --allow-out, an agent pulls only --image, and from allowed registries", async () => {
  const registry = await startFakeRegistry();
  onTestFinished(() => registry.stop());
  const image = `http://${registry.host}/text/of/the/agent`;
  const closed = await connect("--allow-out", "a.test");
  await expect(closed.call("create_sandbox", { image })).rejects.toThrow("--allow-out 127.0.0.1");
  const ruled = await connect("--http", `deny localhost:${registry.host.split(":")[1]}`);
  const byName = { image: image.replace("127.0.0.1", "localhost") };
  await expect(ruled.call("create_sandbox", byName)).rejects.toThrow("HTTP rule");
  expect(registry.seen).toEqual([]);

  for (const flags of [
    ["--allow-out", "127.0.0.1"],
    ["--allow-out", "a.test", "--image", image],
  ]) {
    const { call } = await connect(...flags);
    await expect(call("create_sandbox", { image })).rejects.not.toThrow("--allow-out");
    expect(registry.seen.splice(0).map(({ path }) => path)).toContain(
      "/v2/text/of/the/agent/manifests/latest",
    );
  }
});

test("with the role use, the default is a template of the token, and no snapshot is offered", async () => {
  // From the first token on, requests over TCP need a token.
  onTestFinished(async () => {
    await daemon.cli(["token", "reset"]);
  });
  const { body } = await daemon.request("POST", "/v1/tokens", { role: "use", templates: ["w*"] });
  const token = ["--server", daemon.url, "--token", String(body["token"])];
  const { client, call, sh, fork } = await connectMcp(daemon, ...token);
  expect(client.getInstructions()).toMatch(/default image is web\. .* may start: web\./);
  expect((await client.listTools()).tools.map(({ name }) => name)).not.toContain(
    "snapshot_sandbox",
  );
  expect(await sh(await fork(await call("create_sandbox")), "echo ready")).toBe("ready\n");
  await expect(call("create_sandbox", { image: "a.test/b" })).rejects.toThrow("may start: web");
});
