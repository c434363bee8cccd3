/** Commands, files and logs of a sandbox, by the command line and from another node. */
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { spawn } from "node:child_process";
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { request, type IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { WebSocket } from "undici";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { ProcessEvent } from "../../src/domain/index.ts";
import { buildExecutable } from "../support/build.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon, startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { longCases, longTest } from "../support/long.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-processes-"));
let a: TestDaemon;
let b: TestDaemon;
let main = "";

beforeAll(async () => {
  main = await buildExecutable();
  const web = await startWebDaemon();
  a = web.daemon;
  b = await startMember(a, "b");
  const run = { template_id: web.templateId, sandbox_id: "one", env: { OWN: "of one" } };
  expect((await a.request("POST", "/v1/sandboxes", run)).status).toBe(201);
});
afterAll(async () => {
  for (const daemon of [a, b]) await daemon.remove();
  rmSync(dir, { recursive: true });
});

/** Runs the command line against a node, with input. */
function cli(node: TestDaemon, args: string[], input: Buffer | string = "") {
  const child = spawn(process.execPath, [main, "--data-dir", node.dataDir, ...args]);
  const output: { stdout: Buffer[]; stderr: Buffer[] } = { stdout: [], stderr: [] };
  child.stdout.on("data", (bytes: Buffer) => output.stdout.push(bytes));
  child.stderr.on("data", (bytes: Buffer) => output.stderr.push(bytes));
  child.stdin.on("error", () => undefined);
  child.stdin.end(input);
  return new Promise<{ code: number | null; stdout: string; stderr: string }>((resolve) =>
    child.once("close", (code) =>
      resolve({
        code,
        stdout: Buffer.concat(output.stdout).toString(),
        stderr: Buffer.concat(output.stderr).toString(),
      }),
    ),
  );
}

/** Runs a command through the API. */
async function run(node: TestDaemon, body: object, sandbox = "one") {
  const response = await fetch(`${node.url}/v1/sandboxes/${sandbox}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  if (!response.ok) return (await response.json()) as { detail: string; stdout?: undefined };
  const events = (await response.text())
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as ProcessEvent);
  const stdout = Buffer.concat(events.map((one) => Buffer.from(one.stdout ?? "", "base64")));
  return { stdout: stdout.toString(), code: events.at(-1)?.exited?.code, detail: undefined };
}

/** Sends a request with a Host header, which fetch does not allow. */
async function fetchPort(node: TestDaemon, headers: Record<string, string>) {
  const requested = request(node.url, { headers }).end();
  const [response] = (await once(requested, "response")) as [IncomingMessage];
  return { status: response.statusCode, text: await text(response) };
}

/** Accepts a WebSocket, and reports how many bytes its client has sent. */
const SOCKET_SERVER = `#!/bin/sh
end=$(printf '\\r')
while read -r name value && [ "$name" != "$end" ]; do
  case $name in [Ss]ec-[Ww]eb[Ss]ocket-[Kk]ey:) key=\${value%?};; esac
done
accept=$(printf %s258EAFA5-E914-47DA-95CA-C5AB0DC85B11 "$key" | busybox sha1sum |
  busybox cut -c1-40 | busybox xxd -r -p | busybox base64)
printf 'HTTP/1.1 101 Switching Protocols\\r\\nUpgrade: websocket\\r\\nConnection: Upgrade\\r\\n'
printf 'Sec-WebSocket-Accept: %s\\r\\n\\r\\n\\201\\005hello' "$accept"
printf '\\201\\006got %2d' "$(head -c 11 | busybox wc -c)"
cat
`;

/** A request to another node also passes through the sandbox's own. */
const NODES = [...longCases(["its own node"]), "another node"];

describe.each(NODES)("a sandbox, from %s", (which) => {
  const node = () => (which === "another node" ? b : a);

  it("runs a command with input, options, output and exit code", async () => {
    const script = 'read line; echo "$line $A $OWN"; echo problem >&2; exit 7';
    const flags = ["-i", "--env", "A=b c", "one", "sh", "-c", script];
    const found = await cli(node(), ["sandbox", "exec", ...flags], "typed\n");
    expect(found).toEqual({ code: 7, stdout: "typed b c of one\n", stderr: "problem\n" });
    const missing = await cli(node(), ["sandbox", "exec", "one", "none"]);
    expect(missing).toMatchObject({ code: 127, stderr: "error: none: command not found\n" });
  });

  it("gets files and folders, and gives them back unchanged", async () => {
    const bytes = randomBytes(3_000_000);
    const local = join(dir, which.slice(0, 3), "data folder");
    mkdirSync(local, { recursive: true });
    writeFileSync(join(local, "ä file"), bytes);
    const target = `/srv/${which.slice(0, 3)}`;
    expect(await cli(node(), ["sandbox", "cp", local, `one:${target}`])).toMatchObject({ code: 0 });
    const path = `${target}/ä file`;
    const sum = await cli(node(), ["sandbox", "exec", "one", "busybox", "sha256sum", path]);
    expect(sum.stdout).toBe(`${createHash("sha256").update(bytes).digest("hex")}  ${path}\n`);
    const back = join(dir, which.slice(0, 3), "back");
    expect(await cli(node(), ["sandbox", "cp", `one:${target}`, back])).toMatchObject({ code: 0 });
    expect(readFileSync(join(back, "ä file")).equals(bytes)).toBe(true);
    const none = await cli(node(), ["sandbox", "cp", "one:/none", back]);
    expect(none.stderr).toBe("error: /none: no such file or folder\n");
  });

  it("takes and gives a large file unchanged, by the API and through the gateway", async () => {
    const bytes = randomBytes(3_000_000);
    const url = `${node().url}/v1/sandboxes/one/files?path=/www/large`;
    expect((await fetch(url, { method: "PUT", body: bytes })).status).toBe(204);
    const headers = { "x-sandbox-id": "one", "x-sandbox-port": "8080" };
    for (const response of [await fetch(url), await fetch(`${node().url}/large`, { headers })]) {
      expect(bytes.equals(Buffer.from(await response.arrayBuffer()))).toBe(true);
    }
    const page = `#!/bin/sh
busybox cmp - /www/large && printf 'content-type: text/plain\\r\\n\\r\\nequal'`;
    const install = "cat > /www/cgi-bin/compare; busybox chmod +x /www/cgi-bin/compare";
    await cli(node(), ["sandbox", "exec", "-i", "one", "sh", "-c", install], page);
    const upload = { method: "POST", headers, body: bytes };
    expect(await (await fetch(`${node().url}/cgi-bin/compare`, upload)).text()).toBe("equal");
  });

  it("gets a file whose size is not known before", async () => {
    const address = "00:00:00:00:00:00\n";
    const to = join(dir, `${which.slice(0, 3)}-address`);
    const from = "one:/sys/class/net/lo/address";
    expect(await cli(node(), ["sandbox", "cp", from, to])).toMatchObject({ code: 0 });
    expect(readFileSync(to, "utf8")).toBe(address);
  });

  it("responds on any port, by host name and by headers", async () => {
    const request = (headers: Record<string, string>) => fetchPort(node(), headers);
    const byName = await request({ host: "8080-one.sandbox.example:1234" });
    expect(byName).toMatchObject({ status: 200, text: "hello from a sandbox\n" });
    const byHeaders = { "x-sandbox-id": "one", "x-sandbox-port": "8080" };
    expect(await request(byHeaders)).toEqual(byName);
    const closed = await request({ host: "9-one.localhost" });
    expect(closed.status).toBe(502);
    expect(closed.text).toContain("port is not open");
    const gone = await request({ host: "8080-none.localhost" });
    expect(gone.status).toBe(502);
    expect(gone.text).toContain("was not found");
  });

  it("carries 64 KiB of headers in both directions, and names the reason above that", async () => {
    const port = which === "another node" ? 9005 : 9004;
    const headers = { "x-sandbox-id": "one", "x-sandbox-port": String(port) };
    const put = (path: string, body: string) =>
      fetch(`${node().url}/v1/sandboxes/one/files?path=${path}&mode=755`, { method: "PUT", body });
    const respondWith = (response: string) => put("/tmp/response", response);
    await put(
      "/tmp/respond",
      "#!/bin/sh\nbusybox grep -m1 -B9 ^.$ > /tmp/request; cat /tmp/response",
    );
    const shell = (script: string) => run(node(), { command: ["sh", "-c", script] });
    await shell(`busybox nc -ll -p ${port} -e /tmp/respond >/dev/null 2>&1 &`);
    await expect
      .poll(() => shell(`busybox netstat -ltn | busybox grep ':${port} '`))
      .toMatchObject({ code: 0 });
    const cookies = (count: number) =>
      `HTTP/1.1 204 No Content\r\n${`set-cookie: a=${"v".repeat(32)}\r\n`.repeat(count)}\r\n`;
    await respondWith(cookies(1_490));
    const large = { ...headers, cookie: "c".repeat(65_536) };
    const requested = request(node().url, { headers: large, maxHeaderSize: 1_000_000 });
    requested.maxHeadersCount = 0;
    const [response] = (await once(requested.end(), "response")) as [IncomingMessage];
    expect(response.resume().headers["set-cookie"]).toHaveLength(1_490);
    const seen = await fetch(`${node().url}/v1/sandboxes/one/files?path=/tmp/request`);
    expect((await seen.text()).includes(`Cookie: ${large.cookie}\r\n`)).toBe(true);

    const failure = (status: number, reason: string) => ({
      status,
      text: expect.stringContaining(reason),
    });
    await respondWith(cookies(1_700));
    expect(await fetchPort(node(), headers)).toEqual(
      failure(502, "of the port's response are larger than 64 KiB"),
    );
    await respondWith("SSH-2.0-server\r\n");
    expect(await fetchPort(node(), headers)).toEqual(failure(502, "is not valid HTTP"));
    expect(await fetchPort(node(), { ...headers, cookie: "c".repeat(70_000) })).toEqual(
      failure(431, "of the request are larger than 64 KiB"),
    );
  });

  it("runs commands as long as Linux takes them, and names what is too long", async () => {
    const longest = "ä".repeat(65_535) + "'";
    const script = `read line; printf %s "$0$BIG" | busybox wc -c; echo $# $line $OWN $PWD; exit 3`;
    const command = ["sh", "-c", script, ...Array<string>(12).fill(longest)];
    const env = { BIG: "\n".repeat(131_067) };
    expect(await run(node(), { command, env, user: "1234", working_dir: "/tmp" })).toEqual({
      stdout: "262138\n11 of one /tmp\n",
      code: 3,
    });
    const refusal = async (body: object) => (await run(node(), body)).detail;
    expect(await refusal({ command: ["none", longest], main: true })).toBe(
      "none: command not found",
    );
    expect(await refusal({ command: ["sh", `${longest}x`] })).toMatch(
      /^argument 1 of the command has 131072 bytes, and Linux allows 131071/,
    );
    expect(await refusal({ command: ["sh"], env: { A: longest } })).toMatch(/^variable A of /);
    expect(await refusal({ command: Array(16).fill(longest) })).toMatch(/Linux allows 2097152/);
    const left = () => run(node(), { command: ["sh", "-c", "echo /dev/.command-*"] });
    await expect.poll(left).toMatchObject({ stdout: "/dev/.command-*\n" });
  });

  it("takes a WebSocket, with bytes in both directions", async () => {
    const port = which === "another node" ? 9002 : 9001;
    const script = "cat > /tmp/socket; busybox chmod +x /tmp/socket";
    await cli(node(), ["sandbox", "exec", "-i", "one", "sh", "-c", script], SOCKET_SERVER);
    const serve = `busybox nc -ll -p ${port} -e /tmp/socket >/dev/null 2>&1 &`;
    await cli(node(), ["sandbox", "exec", "one", "sh", "-c", serve]);
    const headers = { "x-sandbox-id": "one", "x-sandbox-port": String(port) };
    const isOpen = `busybox netstat -ltn | busybox grep ':${port} '`;
    await waitFor("the server", async () => {
      const found = await cli(node(), ["sandbox", "exec", "one", "sh", "-c", isOpen]);
      return found.code === 0;
    });
    const socket = new WebSocket(node().url.replace("http", "ws"), { headers });
    const next = () =>
      new Promise((resolve, reject) => {
        socket.addEventListener("message", ({ data }) => resolve(data), { once: true });
        socket.addEventListener("close", () => reject(new Error("closed")), { once: true });
      });
    expect(await next()).toBe("hello");
    // A frame of the client has 6 bytes before its content.
    socket.send("12345");
    expect(await next()).toBe("got 11");
    socket.close();
  });

  it("shows its log", async () => {
    await cli(node(), ["sandbox", "exec", "one", "sh", "-c", "echo logged > /proc/1/fd/1"]);
    const log = () => cli(node(), ["sandbox", "logs", "one"]);
    await waitFor("the line", async () => (await log()).stdout.includes("logged\n"));
  });
});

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

longTest(
  "long commands start at once, and a long main command runs again after a stop",
  async () => {
    const [one] = await a.items("/v1/sandboxes");
    const env = { FIRST: "1".repeat(100_000), SECOND: "2".repeat(100_000) };
    const started = { template_id: one!["template_id"], sandbox_id: "long", env };
    expect((await a.request("POST", "/v1/sandboxes", started)).status).toBe(201);
    const count = (n: number) => run(a, { command: ["sh", "-c", `echo ${n} \${#FIRST}`] }, "long");
    const all = await Promise.all(Array.from({ length: 8 }, (_, n) => count(n)));
    expect(all.map(({ stdout }) => stdout)).toEqual(all.map((_, n) => `${n} 100000\n`));
    const command = ["sh", "-c", "echo main ${#0} ${#SECOND}", "x".repeat(100_000)];
    expect(await run(a, { command, main: true }, "long")).toMatchObject({ code: 0 });
    const status = async () => (await a.get("/v1/sandboxes/long"))["status"];
    await expect.poll(status).toBe("STOPPED");
    await a.request("POST", "/v1/sandboxes/long/start", {});
    const runs = async () =>
      (await cli(a, ["sandbox", "logs", "long"])).stdout.match(/main 100000 100000/g);
    await expect.poll(runs).toHaveLength(2);
    await a.request("DELETE", "/v1/sandboxes/long");
  },
);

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

longTest("without a token, no node shows the inside of a sandbox", async () => {
  const tokens = join(dir, "tokens");
  writeFileSync(tokens, "secret-of-the-test\n");
  const c = await guestDaemon([
    ...["--node-id", "c", "--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--api-token-file", tokens],
  ]);
  try {
    await c.start();
    const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
    const token = String(body["token"]);
    expect(await c.cli(["cluster", "join", token])).toMatchObject({ code: 0 });
    const isMember = async () => (await a.items("/v1/nodes")).filter((node) => node["healthy"]);
    await waitFor("the third node", async () => (await isMember()).length === 3);
    // It listens anew once it is a member.
    const isReady = async () => (await fetch(`${c.url}/readyz`).catch(() => undefined))?.ok;
    await waitFor("its API", isReady);
    for (const path of ["files?path=/etc/passwd", "log", "processes"]) {
      const response = await fetch(`${c.url}/v1/sandboxes/one/${path}`);
      expect([path, response.status]).toEqual([path, 401]);
    }
    const headers = { authorization: "Bearer secret-of-the-test" };
    const read = await fetch(`${c.url}/v1/sandboxes/one/files?path=/etc/passwd`, { headers });
    expect(await read.text()).toContain("root:x:0:0");
    const port = { host: "8080-one.localhost" };
    expect(await fetchPort(c, port)).toMatchObject({ status: 403 });
    const withToken = { ...port, "x-sandbox-token": "secret-of-the-test" };
    expect(await fetchPort(c, withToken)).toMatchObject({ status: 200 });
  } finally {
    await c.cli(["cluster", "leave", "--accept-data-loss"]);
    await c.remove();
  }
});

longTest(
  "a command continues when its client and its daemon end, and can be found again",
  async () => {
    const child = spawn(process.execPath, [
      ...[main, "--data-dir", a.dataDir, "sandbox", "exec", "one", "sleep", "987"],
    ]);
    const processes = async () => a.items("/v1/sandboxes/one/processes");
    const isThere = async () => (await processes()).length === 1;
    await waitFor("the process", isThere);
    child.kill("SIGKILL");
    await a.kill();
    await a.start();
    const [found] = await waitFor("the process again", async () =>
      (await isThere()) ? processes() : undefined,
    );
    expect(found).toMatchObject({ command: ["sleep", "987"] });
    const path = `/v1/sandboxes/one/processes/${String(found!["pid"])}`;
    expect((await a.request("PUT", path, { signal: 9 })).status).toBe(204);
    await waitFor("its end", async () => (await processes()).length === 0);
  },
);

// The last one, because from its first token on, requests over TCP need one.
it("a token for running sandboxes works at any node, but only in its own sandboxes", async () => {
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
