/** Commands, files and logs of a sandbox, by the command line and from another node. */
import {
  chmodSync,
  readFileSync,
  statSync,
  writeFileSync,
  readdirSync,
  readlinkSync,
} from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { declareProcessTests } from "./process-cases.ts";
import { a, b, cli, dir, fetchPort, run, useSandboxPair } from "./setup/sandbox-pair.ts";

useSandboxPair();

// A request to another node also passes through the sandbox's own.
describe("a sandbox, from another node", () => declareProcessTests("another node"));

const inOne = (script: string) => cli(a, ["sandbox", "exec", "one", "sh", "-c", script]);

it("cp keeps the mode of a single file in both directions, but not that of a link or device", async () => {
  const local = join(dir, "with mode");
  const modeOf = (path: string) => (statSync(path).mode & 0o7777).toString(8);
  writeFileSync(local, "content");
  await inOne("busybox chmod 1777 /tmp");
  await run(a, {
    command: ["sh", "-c", ": > /tmp/old; busybox ln -s old /tmp/to-old"],
    user: "1234",
  });
  for (const [mode, target] of [
    [0o775, "/tmp/new"],
    [0o600, "/tmp/to-old"],
    [0o600, "/dev/null"],
  ] as const) {
    chmodSync(local, mode);
    expect(await cli(a, ["sandbox", "cp", local, `one:${target}`])).toMatchObject({ code: 0 });
  }
  const modes = await run(a, {
    command: ["busybox", "stat", "-c", "%a %u", "/tmp/new", "/tmp/old", "/dev/null"],
  });
  expect(modes.stdout).toBe("775 0\n600 1234\n666 0\n");
  for (const [source, mode] of [
    ["/tmp/new", "775"],
    ["/tmp/to-old", "600"],
  ] as const) {
    expect(await cli(a, ["sandbox", "cp", `one:${source}`, local])).toMatchObject({ code: 0 });
    expect([modeOf(local), readFileSync(local, "utf8")]).toEqual([mode, "content"]);
  }
});

it("cp of a folder keeps modes and times, but no set-user-ID bits, devices or outward links", async () => {
  const made =
    await inOne(`set -e; busybox mkdir -p /tmp/tree/sub; cd /tmp/tree; echo x > sub/program
    busybox chown 7:8 sub/program; busybox chmod 6700 sub/program; busybox ln sub/program second
    busybox mknod device c 1 3; busybox ln -s /bin/python absolute; busybox ln -s tree /tmp/to-tree
    busybox ln -s ../beside up; busybox ln -s sub/program inner
    busybox chmod 700 sub; busybox touch -t 200001010000 sub`);
  expect(made).toMatchObject({ code: 0 });
  for (const [source, target, result] of [
    ["/tmp/tree", "renamed", "renamed"],
    ["/tmp/tree", "renamed", "renamed/tree"],
    ["/tmp/tree/.", "into/", "into"],
    ["/tmp/to-tree", "followed", "followed"],
  ] as const) {
    expect(await cli(a, ["cp", "-a", `one:${source}`, join(dir, target)])).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/absolute" was not.*device" was not.*up" was not/s),
    });
    const at = (path: string) => join(dir, result, path);
    expect(readdirSync(at(".")).sort()).toEqual(["inner", "second", "sub"]);
    expect(readlinkSync(at("inner"))).toBe("sub/program");
    expect(statSync(at("sub"))).toMatchObject({ mode: 0o40700, mtimeMs: Date.UTC(2000, 0) });
    const uid = process.getuid?.() || 7;
    expect(statSync(at("second"))).toMatchObject({ mode: 0o100700, nlink: 2, uid });
  }
});

it("a sandbox has user namespaces, cgroups, and kernel modules on demand", async () => {
  const found = await inOne(`set -e; cd /dev/shm; busybox mkdir l u w m; echo below > l/file
    busybox grep -c ^overlay /proc/modules || :
    busybox mount -t overlay -o lowerdir=l,upperdir=u,workdir=w overlay m
    busybox unshare --user cat m/file /sys/fs/cgroup/cgroup.controllers`);
  expect(found).toMatchObject({ code: 0, stdout: expect.stringMatching(/^0\nbelow\n.*memory/) });
});

it("the gateway reaches a server that listens only on the guest's own address", async () => {
  await inOne("echo own > /tmp/index.html; busybox httpd -p 10.0.2.15:9003 -h /tmp");
  expect(await fetchPort(a, { host: "9003-one.localhost" })).toEqual({
    status: 200,
    text: "own\n",
  });
  const stats = await a.get("/v1/sandboxes/one/stats");
  expect(stats["network_sent_bytes"]).toBeGreaterThan(0);
});

it("an exec at another node goes on after a pause", async () => {
  const script = "echo before; : > /tmp/begun; until [ -e /tmp/go ]; do busybox sleep 0.1; done";
  const running = cli(b, ["sandbox", "exec", "one", "sh", "-c", `${script}; echo after; exit 4`]);
  const files = "/v1/sandboxes/one/files/info?path=/tmp/begun";
  await waitFor("the command", async () => (await a.request("GET", files)).status === 200);
  expect((await a.request("POST", "/v1/sandboxes/one/pause")).status).toBe(200);
  expect((await a.request("POST", "/v1/sandboxes/one/resume", {})).status).toBe(201);
  await inOne(": > /tmp/go");
  expect(await running).toEqual({ code: 4, stdout: "before\nafter\n", stderr: "" });
});

it("a sandbox with a malformed name is unknown", async () => {
  expect((await a.request("GET", "/v1/sandboxes/%zz")).status).toBe(404);
});

it("a token for running sandboxes works at any node, but only in its own sandboxes", async () => {
  // While a token exists, requests over TCP need one.
  onTestFinished(async () => {
    await a.cli(["token", "reset"]);
    const path = "/v1/sandboxes/one/files?path=/etc/passwd";
    await waitFor("the other node to forget the token", async () => (await fetch(b.url + path)).ok);
  });
  const [one] = await a.items("/v1/sandboxes");
  const made = await a.request("POST", "/v1/tokens", { role: "use", name: "sdk" });
  const headers = {
    authorization: `Bearer ${String(made.body["token"])}`,
    "content-type": "application/json",
  };
  const body = JSON.stringify({ template_id: one!["template_id"], sandbox_id: "own" });
  const started = await fetch(`${a.url}/v1/sandboxes`, { method: "POST", headers, body });
  expect(started.status).toBe(201);
  const read = async (id: string) => {
    const response = await fetch(`${b.url}/v1/sandboxes/${id}/files?path=/etc/passwd`, { headers });
    await response.text();
    return response.status;
  };
  await waitFor("the other node to know the token", async () => (await read("own")) === 200);
  expect(await read("one")).toBe(403);
  const configs = await fetch(
    `${b.url}/v1/nodes/a/sandbox-configs?ids=own,${String(one!["sandbox_id"])}`,
    { headers },
  );
  expect(await configs.json()).toEqual({
    items: [
      { sandbox_id: "own", config: expect.objectContaining({ env: expect.any(Array) }) },
      { sandbox_id: one!["sandbox_id"] },
    ],
  });
  expect((await fetch(`${b.url}/v1/nodes/a/sandbox-configs?ids=own`)).status).toBe(401);
  const token = { "x-sandbox-token": String(made.body["token"]) };
  const getPort = async (node: TestDaemon, id: string) =>
    (await fetchPort(node, { host: `9-${id}.localhost`, ...token })).status;
  // Nothing listens on the port, which only its owner learns.
  expect([await getPort(a, "own"), await getPort(b, "own")]).toEqual([502, 502]);
  expect([await getPort(a, "one"), await getPort(b, "one")]).toEqual([403, 403]);
  const trail = await a.cli(["audit", "--actor", "sdk", "--action", "files", "--json"]);
  const { items } = JSON.parse(trail.stdout) as { items: Record<string, unknown>[] };
  const details = { from: "127.0.0.1", via: "b", object: "/etc/passwd" };
  expect(items.slice(-2)).toMatchObject([
    { node_id: "a", subject: "own", result: "ok", details },
    { node_id: "a", subject: "one", result: "forbidden", details },
  ]);
});
