/**
 * The unmodified E2B SDK and CLI create and manage sandboxes. One node is reached by its address,
 * the other one by a domain with a certificate; each capability is used through both, on sandboxes
 * of both.
 */
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { e2bCli, installCli } from "../support/e2b-cli.ts";
import { makeDomain, type TestDomain } from "../support/e2b-domain.ts";
import { getTokens } from "../support/e2b-node.ts";
import { evaluateSdk, installSdk } from "../support/e2b-sdk.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { runWithHttpx } from "../support/httpx.ts";
import { longCases, longTest } from "../support/long.ts";

let domain: TestDomain;
let nodes: Record<Mode, TestDaemon>;
let template: string;

beforeAll(async () => {
  domain = makeDomain();
  const secure = { env: domain.daemonEnv, ca: domain.ca };
  const [{ daemon, templateId }] = await Promise.all([startWebDaemon([], secure), installCli()]);
  template = templateId;
  nodes = { domain: daemon, address: await startMember(daemon, NODE_IDS.address) };
  // The short run only needs sandboxes on the node that the address does not lead to.
  for (const node of longCases([NODE_IDS.address])) {
    const request = { distribution_scope: [node] };
    const { body } = await daemon.request("POST", "/v1/templates/web/redo", request);
    expect(await nodes.address.ended(String(body["job_id"]))).toMatchObject({ status: "READY" });
  }
});
afterAll(async () => {
  await Promise.all(Object.values(nodes).map((node) => node.remove()));
  domain.remove();
});

const KEY = { E2B_API_KEY: `e2b_${"0".repeat(40)}` };
const NODE_IDS = { address: "b", domain: "a" } as const;
type Mode = keyof typeof NODE_IDS;

const getPort = (mode: Mode) => new URL(nodes[mode].url).port;
function sdkEnvironment(mode: Mode): Record<string, string> {
  const { url } = nodes.address;
  return mode === "domain"
    ? { ...KEY, ...domain.env(getPort(mode)) }
    : { ...KEY, E2B_API_URL: `${url}/e2b`, E2B_SANDBOX_URL: url };
}
const sdk = (mode: Mode, body: string): Promise<unknown> =>
  evaluateSdk(`const { Sandbox } = sdk; ${body}`, { env: sdkEnvironment(mode) });

/** Starts sandboxes until the scheduler puts one on the mode's node. */
async function create(mode: Mode): Promise<string> {
  const code = `return (await Sandbox.create("web", { timeoutMs: 600_000 })).sandboxId`;
  const node = nodes[mode];
  const elsewhere: string[] = [];
  for (;;) {
    const id = String(await sdk(mode, code));
    if ((await node.get(`/v1/sandboxes/${id}`))["node_id"] === NODE_IDS[mode]) {
      for (const other of elsewhere) await node.request("DELETE", `/v1/sandboxes/${other}`);
      return id;
    }
    // It stays for now, so that its node has the higher load.
    elsewhere.push(id);
  }
}

describe.each<Mode>(["address", ...longCases(["domain"])])("by %s", (mode) => {
  const other = mode === "address" ? "domain" : "address";

  it("Sandbox.create gives a sandbox with the requested settings", async () => {
    const found = (await sdk(
      mode,
      `const one = await Sandbox.create("web:default", {
        timeoutMs: 120_000, metadata: { app: "sdk" }, envs: { ONE: "1" },
        lifecycle: { onTimeout: "pause", autoResume: true },
        network: { denyOut: ["10.9.0.0/16"] }, idempotencyKey: "key-${mode}",
      });
      const same = await Sandbox.create("web:default", {
        timeoutMs: 120_000, metadata: { app: "sdk" }, envs: { ONE: "1" },
        lifecycle: { onTimeout: "pause", autoResume: true },
        network: { denyOut: ["10.9.0.0/16"] }, idempotencyKey: "key-${mode}",
      });
      const info = await one.getInfo();
      const result = {
        info, left: info.endAt - Date.now(), running: await one.isRunning(),
        host: one.getHost(3000), isSame: same.sandboxId === one.sandboxId,
      };
      return { ...result, killed: await one.kill(), again: await one.kill() };`,
    )) as Row;
    expect(found).toMatchObject({
      info: {
        templateId: template,
        name: "web",
        metadata: { app: "sdk" },
        state: "running",
        lifecycle: { onTimeout: "pause", autoResume: true },
        network: { denyOut: ["10.9.0.0/16"], allowPublicTraffic: true },
      },
      running: true,
      isSame: true,
      killed: true,
      again: false,
    });
    const id = (found["info"] as Row)["sandboxId"];
    expect(found["host"]).toBe(`3000-${String(id)}.sandbox.localhost:${getPort(mode)}`);
    expect(found["left"]).toBeGreaterThan(60_000);
  });

  describe("on a sandbox of the other node", () => {
    let id: string;
    beforeAll(async () => {
      id = await create(other);
    });
    afterAll(() => sdk(mode, `return Sandbox.kill("${id}")`));

    it("getInfo, setTimeout and connect", async () => {
      const found = (await sdk(
        mode,
        `const left = async () => (await Sandbox.getInfo("${id}")).endAt - Date.now();
        await Sandbox.setTimeout("${id}", 100_000);
        const first = await left();
        const one = await Sandbox.connect("${id}", { timeoutMs: 5_000 });
        const kept = await left();
        await one.setTimeout(900_000);
        return { first, kept, last: await left(), running: await one.isRunning() };`,
      )) as Record<string, number>;
      expect(found).toMatchObject({ running: true });
      expect(found["first"]).toBeLessThan(100_001);
      expect(found["kept"]).toBeGreaterThan(50_000);
      expect(found["last"]).toBeGreaterThan(800_000);
    });

    it("pause, the state while it is paused, and resume by connect", async () => {
      const found = await sdk(
        mode,
        `const paused = await Sandbox.pause("${id}");
        const again = await Sandbox.pause("${id}");
        const { state } = await Sandbox.getInfo("${id}");
        const listed = await Sandbox.list({ query: { state: ["paused"] } }).nextItems();
        const one = await Sandbox.connect("${id}", { timeoutMs: 600_000 });
        return [paused, again, state, listed.map((one) => one.sandboxId), await one.isRunning()];`,
      );
      expect(found).toEqual([true, false, "paused", [id], true]);
    });

    it("fork", async () => {
      const found = await sdk(
        mode,
        `const one = await Sandbox.connect("${id}", { timeoutMs: 600_000 });
        const copies = await one.fork({ count: 2, timeoutMs: 60_000 });
        const running = await Promise.all(copies.map((copy) => copy.isRunning()));
        const gone = await Promise.all(copies.map((copy) => copy.kill()));
        return [new Set([id, ...copies.map((copy) => copy.sandboxId)]).size, running, gone];`.replace(
          "[id,",
          `["${id}",`,
        ),
      );
      expect(found).toEqual([3, [true, true], [true, true]]);
    });

    it("createSnapshot, listSnapshots, a sandbox from the snapshot, and deleteSnapshot", async () => {
      const found = await sdk(
        mode,
        `const { snapshotId, names } = await Sandbox.createSnapshot("${id}", { name: "at-${mode}" });
        const listed = await Sandbox.listSnapshots({ sandboxId: "${id}" }).nextItems();
        const one = await Sandbox.create(snapshotId, { timeoutMs: 60_000 });
        const running = await one.isRunning();
        await one.kill();
        const gone = [await Sandbox.deleteSnapshot(snapshotId), await Sandbox.deleteSnapshot(snapshotId)];
        return [snapshotId, names, listed, running, gone];`,
      );
      const name = `at-${mode}:default`;
      const listed = [{ snapshotId: name, names: [name] }];
      expect(found).toEqual([name, [name], listed, true, [true, false]]);
    });

    it("getMetrics and updateNetwork", async () => {
      const found = await sdk(
        mode,
        `const [first] = await Sandbox.getMetrics("${id}");
        const one = await Sandbox.connect("${id}");
        await one.updateNetwork({ denyOut: ["10.0.2.2"], allowInternetAccess: false });
        const { network, allowInternetAccess } = await one.getInfo();
        await one.updateNetwork({});
        return [first.memTotal > 9e7, first.cpuCount, network.denyOut, allowInternetAccess];`,
      );
      expect(found).toEqual([true, 1, ["10.0.2.2"], false]);
    });

    it("commands, files and their signed URLs", async () => {
      const found = await sdk(
        mode,
        `const one = await Sandbox.connect("${id}");
        await one.files.write("/tmp/note", "written");
        const { stdout } = await one.commands.run("cat /tmp/note");
        const url = await one.downloadUrl("/tmp/note", { useSignatureExpiration: 60 });
        return [stdout, await (await fetch(url)).text()];`,
      );
      expect(found).toEqual(["written", "written"]);
    });

    it("a port by its host name", async () => {
      const found = await sdk(
        mode,
        `const dns = (await import("node:dns")).default;
        const { lookup } = dns;
        dns.lookup = (name, options, done) => name.endsWith(".localhost")
          ? options.all ? done(null, [{ address: "127.0.0.1", family: 4 }]) : done(null, "127.0.0.1", 4)
          : lookup(name, options, done);
        const one = await Sandbox.connect("${id}");
        const scheme = "${mode}" === "domain" ? "https" : "http";
        return (await fetch(scheme + "://" + one.getHost(8080) + "/health")).text();`,
      );
      expect(found).toBe("ok\n");
    });
  });

  it("errors have the classes that programs catch", async () => {
    const found = await sdk(
      mode,
      `const name = (work) => work.then(() => "none", (error) => error.constructor.name + ": " + error.message);
      return [
        await name(Sandbox.connect("sb-none")),
        await name(Sandbox.getInfo("sb-none")),
        await name(Sandbox.create("web", { mcp: { exa: { apiKey: "x" } } })),
        await name(Sandbox.create("nothing")),
        await sdk.Template.exists("web"), await sdk.Template.exists("nothing"),
      ];`,
    );
    expect(found).toEqual([
      expect.stringMatching(/^SandboxNotFoundError/),
      expect.stringMatching(/^SandboxNotFoundError/),
      expect.stringMatching(/^SandboxError: 400: .*mcp/),
      expect.stringMatching(/^SandboxError: 404: .*nothing/),
      ...[true, false],
    ]);
  });
});

longTest(
  "Python's httpx sends a request over HTTP/2 while a command's stream is open",
  async () => {
    const { id, envdToken } = await getTokens(nodes.domain, await create("domain"));
    const script = `
import json, ssl, struct, sys, httpx
url, ca, sandbox, token = sys.argv[1:]
headers = {"e2b-sandbox-id": sandbox, "x-access-token": token}
verify = ssl.create_default_context(cadata=ca)
client = httpx.Client(http2=True, verify=verify, base_url=url, headers=headers, trust_env=False, timeout=60)
start = json.dumps({"process": {"cmd": "/bin/sh", "args": ["-c", "sleep 999"]}}).encode()
frame = struct.pack(">BI", 0, len(start)) + start
with client.stream("POST", "/process.Process/Start", content=frame, headers={"content-type": "application/connect+json"}) as stream:
    parts = stream.iter_bytes()
    next(parts)
    listed = client.post("/process.Process/List", json={})
    print(listed.http_version, len(listed.json()["processes"]))
`;
    expect(await runWithHttpx(script, [nodes.domain.url, domain.ca, id, envdToken])).toBe(
      "HTTP/2 1\n",
    );
  },
);

it("the README's lines work as they are", async () => {
  const readme = await readFile(join(import.meta.dirname, "../../README.md"), "utf8");
  const [, part = ""] = /\[E2B's SDKs\][^]*?```sh\n([^]*?)```/.exec(readme) ?? [];
  const lines = part
    .replace("npm install e2b\n", "")
    .replaceAll("http://127.0.0.1:7330", nodes.address.url);
  const cwd = await installSdk();
  const path = `${join(cwd, "node_modules", `node-linux-${process.arch}`, "bin")}:${process.env["PATH"]}`;
  const { stdout } = await promisify(execFile)("sh", ["-ec", lines], {
    cwd,
    timeout: 60_000,
    env: { ...process.env, PATH: path },
  });
  expect(stdout).toMatch(/^hello from sb-[0-9a-f]{24}\n/);
});

describe.each<Mode>([...longCases(["address"]), "domain"])("by %s", (mode) => {
  it("the CLI creates, lists, shows, pauses, resumes and kills sandboxes", async () => {
    const cli = async (...args: string[]) => {
      const done = await e2bCli(args, sdkEnvironment(mode));
      expect(done.code, done.stdout + done.stderr).toBe(0);
      return done.stdout + done.stderr;
    };
    const id = (await cli("sandbox", "create", "web", "--detach")).trim().split("\n").at(-1) ?? "";
    expect(id).toMatch(/^sb-[0-9a-f]{24}$/);
    expect(await cli("sandbox", "list")).toContain(id);
    if (mode === "address") await useEverything(cli, id);
    expect(await cli("sandbox", "kill", id)).toContain("killed");
  });
});

/** Each start of the CLI takes seconds, so this is done in one mode only. */
async function useEverything(cli: (...args: string[]) => Promise<string>, id: string) {
  expect(await cli("sandbox", "info", id)).toContain(template);
  expect(await cli("sandbox", "exec", id, "echo", "said")).toBe("said\n");
  expect(await cli("sandbox", "metrics", id)).toMatch(/CPU|Memory/i);
  expect(await cli("sandbox", "logs", id)).toContain("Logs for sandbox");
  await cli("sandbox", "pause", id);
  expect(await cli("sandbox", "list", "--state", "paused")).toContain(id);
  expect(await cli("sandbox", "resume", id)).toContain("resumed");
  expect(await cli("sandbox", "snapshot", "create", id, "--name", "by-cli")).toContain("by-cli");
  expect(await cli("sandbox", "snapshot", "list")).toContain("by-cli:default");
  expect(await cli("sandbox", "snapshot", "delete", "by-cli")).toContain("deleted");
  expect(await cli("template", "list")).toContain(template);
}
