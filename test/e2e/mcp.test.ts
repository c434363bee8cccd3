/** `templatecenter mcp` with the official SDK's client, and real guests. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { connectMcp } from "./setup/mcp-client.ts";

let daemon: TestDaemon;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
});
afterAll(() => daemon.remove());

const connect = (...flags: string[]) => connectMcp(daemon, "--image", "web", ...flags);

const listIds = async () => (await daemon.items("/v1/sandboxes")).map((one) => one["sandbox_id"]);

// Tests count sandboxes and snapshots, and a token closes TCP to their requests.
beforeEach(async () => {
  await daemon.cli(["token", "reset"]);
  for (const id of await listIds()) await daemon.request("DELETE", `/v1/sandboxes/${String(id)}`);
  for (const { snapshot_id } of await daemon.items("/v1/snapshots"))
    await daemon.request("DELETE", `/v1/snapshots/${String(snapshot_id)}`);
});

test("an agent works in a sandbox, with bounded time and output", async () => {
  const { client, call } = await connect();
  expect((await client.listTools()).tools).toHaveLength(12);
  const box = await call("create_sandbox", { env: { WORD: "hi" } });
  const run = (command: string, more = {}) => call("run_command", { ...box, command, ...more });
  expect(await run("echo $WORD; pwd >&2; exit 3", { working_dir: "/tmp" })).toEqual({
    exit_code: 3,
    stdout: "hi\n",
    stderr: "/tmp\n",
  });
  const { stdout } = await run("busybox seq 20000");
  expect(stdout).toMatch(/^1\n[^]{8190}\n\[92510 bytes omitted\]\n[^]{8186}20000\n$/);
  expect(await run("sleep 600; echo late", { timeout_s: 0.2 })).toMatchObject({
    timed_out: true,
    stdout: "",
  });

  const [file, content] = [{ ...box, path: "/site/new/index.html" }, "€".repeat(12_000)];
  await call("write_file", { ...file, content });
  await expect(call("write_file", { ...file, content, encoding: "base64" })).rejects.toThrow(
    "not base64",
  );
  const first = await call("read_file", file);
  const second = await call("read_file", { ...file, offset: first["next_offset"] });
  expect([first, second].map((one) => one["content"]).join("")).toBe(content);
  expect(await call("read_file", { ...box, path: "/bin/busybox" })).toMatchObject({
    encoding: "base64",
  });
  await expect(call("read_file", { ...box, path: "/none" })).rejects.toThrow("/none");

  await run("httpd -f -p 9000 -h /site/new", { background: true });
  const { url } = await call("get_port_url", { ...box, port: 9_000 });
  const response = await waitFor("the server", () => fetch(String(url)).catch(() => undefined));
  expect(await response.text()).toBe(content);
  await client.close();
  await waitFor("the deletion", async () => (await listIds()).length === 0);
});

test("forks and snapshots end with the server, and a kept sandbox serves the next one", async () => {
  const { transport, call } = await connect();
  const [box, kept] = [await call("create_sandbox"), await call("create_sandbox", { keep: true })];
  await call("write_file", { ...box, path: "/dev/shm/note", content: "saved" });
  const { snapshot_id: image } = await call("snapshot_sandbox", box);
  const [fork] = (await call("fork_sandbox", box))["sandbox_ids"] as string[];
  for (const copy of [{ sandbox_id: fork }, await call("create_sandbox", { image })]) {
    expect(await call("read_file", { ...copy, path: "/dev/shm/note" })).toMatchObject({
      content: "saved",
    });
    expect(await daemon.get(`/v1/sandboxes/${String(copy["sandbox_id"])}`)).toHaveProperty(
      "end_at",
    );
  }
  process.kill(transport.pid!, "SIGTERM");
  await waitFor("the deletions", async () => (await daemon.items("/v1/snapshots")).length === 0);
  expect(await listIds()).toEqual([kept["sandbox_id"]]);
  const next = await connect();
  expect(await next.call("list_sandboxes")).toMatchObject({ sandboxes: [kept] });
  await next.call("delete_sandbox", kept);
  expect(await listIds()).toEqual([]);
});

test("servers with one token do not share sandboxes, unless they have one name", async () => {
  const [first, second, named] = [
    await connect(),
    await connect(),
    await connect("--name", "n", "--keep"),
  ];
  const [box, kept] = [await first.call("create_sandbox"), await named.call("create_sandbox")];
  expect(await second.call("list_sandboxes")).toEqual({ sandboxes: [] });
  for (const sandbox of [box, kept])
    await expect(second.call("delete_sandbox", sandbox)).rejects.toThrow("another MCP server");
  expect(await daemon.items("/v1/sandboxes?label=templatecenter.mcp=")).toHaveLength(2);
  expect(await daemon.items("/v1/sandboxes?owner=mcp:n")).toMatchObject([kept]);
  await named.client.close();
  const next = await connect("--name", "n");
  expect(await next.call("list_sandboxes")).toMatchObject({ sandboxes: [kept] });
  await next.call("delete_sandbox", kept);
});

test("an agent starts no snapshot, commit or path of the user, unless --image names it", async () => {
  await daemon.request("POST", "/v1/sandboxes", { template_id: "web", name: "work" });
  const { body } = await daemon.request("POST", "/v1/sandboxes/work/snapshots", {
    display_name: "saved",
  });
  const id = String(body["snapshot_id"]);
  const commit = ["tpl", "commit", "work", "--name", "committed"];
  expect(await daemon.cli(commit)).toMatchObject({ code: 0 });
  await daemon.request("PUT", "/v1/tags/saved-tag", { template_id: id });
  await waitFor("the commit", async () => {
    const { body } = await daemon.request("GET", "/v1/templates/committed");
    return body["status"] === "READY";
  });
  // As `docker commit` builds its image.
  const { body: job } = await daemon.request("POST", "/v1/templates/build", {
    stages: [{ template: "committed", steps: [] }],
    as_image: true,
    parent_image: `sha256:${"0".repeat(64)}`,
  });
  const built = await daemon.ended(String(job["job_id"]));
  expect(built).toMatchObject({ status: "READY" });
  const committedImage = built.template_id;

  const { client, call } = await connect();
  expect(client.getInstructions()).toContain("without a download: web.");
  const paths = ["oci:", " oci-archive:", "docker-archive:"].map((kind) => kind + daemon.dataDir);
  for (const image of [id, "saved-tag", "committed", committedImage, ...paths])
    await expect(call("create_sandbox", { image }), image).rejects.toThrow("server's --image");
  await expect(call("create_sandbox", { image: id.slice(0, 12) })).rejects.toThrow("whole id");

  const named = await connectMcp(daemon, "--image", id, "--name", "n");
  const { snapshot_id: image } = await named.call(
    "snapshot_sandbox",
    await named.call("create_sandbox"),
  );
  await expect(call("create_sandbox", { image })).rejects.toThrow("another MCP server");
  await daemon.request("DELETE", "/v1/tags/saved-tag");
});

test("the tools reach neither other sandboxes nor more than the token allows", async () => {
  await daemon.request("POST", "/v1/sandboxes", { template_id: "web", name: "other" });
  await expect((await connect()).call("delete_sandbox", { sandbox_id: "other" })).rejects.toThrow(
    "lacks the label",
  );
  const { body } = await daemon.request("POST", "/v1/tokens", { role: "read" });
  const { call } = await connect("--server", daemon.url, "--token", String(body["token"]));
  await expect(call("create_sandbox")).rejects.toThrow("role");
});
