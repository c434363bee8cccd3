/**
 * A daemon with the default network, in a namespace of the test's own. Its only link leads to a
 * second namespace, in which one mock server has public and private addresses.
 */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { runCli, waitFor, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { buildExecutable } from "../support/build.ts";
import { findFilters } from "../support/network-lab.ts";

const [HOST_SPACE, WORLD_SPACE] = [`tc-host-${process.pid}`, `tc-world-${process.pid}`];
const [PUBLIC, HOST, LATER] = ["11.0.0.1", "11.0.1.2", "11.0.0.3"];
const [NEIGHBOUR, GKE_SERVICE] = ["11.0.1.1", "34.118.230.50"];
const [DISTANT, DISTANT_V6] = ["11.0.2.1", "2a00:2::1"];
const [PRIVATE, MIRROR] = ["10.9.0.1", "10.9.0.3"];
const LARGE_BYTES = 300_000;
const SERVER = `http.createServer(({ url }, response) => response.end("x".repeat(url === "/large" ? ${LARGE_BYTES} : 1)))
  .listen(80, () => console.log("ready"))`;

const servers: ChildProcess[] = [];
const env: Record<string, string> = { KUBERNETES_SERVICE_HOST: DISTANT };
let daemon: TestDaemon;

const ip = (command: string) => execFileSync("ip", command.split(" "));

beforeAll(async () => {
  for (const space of [HOST_SPACE, WORLD_SPACE]) ip(`netns add ${space}`);
  ip(`link add eth0 netns ${HOST_SPACE} type veth peer name eth0 netns ${WORLD_SPACE}`);
  const addresses = {
    [HOST_SPACE]: [HOST, "10.9.0.2"],
    [WORLD_SPACE]: [PUBLIC, LATER, PRIVATE, MIRROR, NEIGHBOUR, GKE_SERVICE, DISTANT],
  };
  for (const [space, own] of Object.entries(addresses)) {
    for (const address of own) ip(`-n ${space} addr add ${address}/24 dev eth0`);
    for (const link of ["lo", "eth0"]) ip(`-n ${space} link set ${link} up`);
    const server = spawn("ip", ["netns", "exec", space, process.execPath, "-e", SERVER]);
    servers.push(server);
    await once(server.stdout, "data");
  }
  ip(`-n ${HOST_SPACE} addr add fd09::2/64 dev eth0 nodad`);
  for (const address of ["fd09::1", DISTANT_V6])
    ip(`-n ${WORLD_SPACE} addr add ${address}/64 dev eth0 nodad`);
  // Without a gateway, like the half of a default route that a VPN installs.
  ip(`-n ${HOST_SPACE} route add 0.0.0.0/1 dev eth0`);
  ip(`-n ${HOST_SPACE} route add ::/0 via fd09::1`);
  const flags = ["--guest-network-allow", `${MIRROR}:80`];
  ({ daemon } = await startWebDaemon(flags, { namespace: HOST_SPACE, env }));
  await cli("sandbox", "run", "web", "--name", "one");
});
afterAll(async () => {
  await daemon.remove();
  for (const server of servers) server.kill();
  for (const space of [HOST_SPACE, WORLD_SPACE]) ip(`netns delete ${space}`);
});

async function cli(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(await buildExecutable(), [
    "--data-dir",
    daemon.dataDir,
    ...args,
  ]);
  expect(code, stderr).toBe(0);
  return stdout;
}

const download = (host: string, path = "") =>
  `busybox timeout 20 wget -q -O /dev/null http://${host}/${path}`;

async function reached(hosts: readonly string[]): Promise<string[]> {
  const script = hosts.map((host) => `${download(host)} && echo '${host}';`).join(" ");
  return (await cli("sandbox", "exec", "one", "--", "sh", "-c", `${script} true`))
    .split("\n")
    .slice(0, -1);
}

const ALL = [PUBLIC, MIRROR, PRIVATE, HOST, NEIGHBOUR, GKE_SERVICE, "10.0.2.2"];

it("a sandbox reaches public and listed addresses only, and its log names the setting", async () => {
  expect(await reached(ALL)).toEqual([PUBLIC, MIRROR]);
  await waitFor("the refusals in the log", async () => {
    const log = await cli("sandbox", "logs", "one");
    return [PRIVATE, HOST, NEIGHBOUR, GKE_SERVICE, "10.0.2.2"].every((host) =>
      log.includes(`add "${host}:80" to guest_network_allow`),
    );
  });
});

it("an address that the host gets later is denied as well", async () => {
  expect(await reached([LATER])).toEqual([LATER]);
  ip(`-n ${HOST_SPACE} addr add ${LATER}/32 dev lo`);
  await waitFor("the address to be denied", async () => (await reached([LATER])).length === 0);
});

it("a network is denied while the host is attached to it, and doctor warns of open Services", async () => {
  const hosts = [DISTANT, `[${DISTANT_V6}]`];
  const changeRoutes = (verb: string) => {
    for (const range of ["11.0.2.0/24", "2a00:2::/64"])
      ip(`-n ${HOST_SPACE} route ${verb} ${range} dev eth0`);
  };
  const findWarning = async () =>
    (await daemon.items("/v1/doctor")).find(({ check }) => check === "service range");
  await expect.poll(() => reached(hosts)).toEqual(hosts);
  expect(await findWarning()).toMatchObject({
    result: "warn",
    fix: expect.stringContaining("guest_network_deny"),
  });
  changeRoutes("add");
  await expect.poll(() => reached(hosts)).toEqual([]);
  await expect
    .poll(() => cli("sandbox", "logs", "one"))
    .toContain(`the host is attached; the node's operator can add "[${DISTANT_V6}]:80"`);
  expect(await findWarning()).toBeUndefined();
  changeRoutes("delete");
  await expect.poll(() => reached(hosts)).toEqual(hosts);
});

it("the daemon pulls nothing for a project from an attached network or a Service", async () => {
  await cli("project", "create", "acme");
  await cli("token", "create", "--role", "admin");
  const token = (await cli("token", "create", "--project", "acme", "--role", "write")).trim();
  // By TCP, because every caller at the daemon's socket is the operator.
  const script = `const [, url, token, body] = process.argv;
    const headers = { authorization: "Bearer " + token, "content-type": "application/json" };
    fetch(url, { method: "POST", headers, body }).then((one) => one.text()).then(console.log)`;
  const client = [process.execPath, "-e", script, `${daemon.url}/v1/images/inspect`, token];
  for (const [host, kind] of [
    [NEIGHBOUR, "local"],
    [HOST, "local"],
    [GKE_SERVICE, "private"],
  ] as const) {
    const body = JSON.stringify({ image: `${host}:80/app` });
    const { stdout } = await execa("ip", ["netns", "exec", HOST_SPACE, ...client, body]);
    expect(stdout).toContain(`has a ${kind} address, which only an operator can allow`);
  }
});

it("the rate limit slows a download down", async () => {
  await cli("sandbox", "run", "web", "--name", "slow", "--network-rate", "100KiB");
  const began = performance.now();
  await cli("sandbox", "exec", "slow", "--", "sh", "-c", download(PUBLIC, "large"));
  expect(performance.now() - began).toBeGreaterThan(2_800);
  await cli("sandbox", "delete", "slow");
});

it("steps of a build download, and the job's log explains a refusal", async () => {
  const run = (script: string) => ({ type: "run", words: ["sh", "-c", script] });
  const { body } = await daemon.request("POST", "/v1/templates/build", {
    stages: [{ template: "web", steps: [run(`${download(PUBLIC)} && ${download(PRIVATE)}`)] }],
    cpu: "1",
    memory: "128Mi",
  });
  const jobId = String(body["job_id"]);
  expect(await daemon.ended(jobId)).toMatchObject({ status: "FAILED" });
  const refusals = (await daemon.log(jobId)).filter((line) => line.includes("network: refused"));
  expect(refusals).toEqual([expect.stringContaining(`add "${PRIVATE}:80" to guest_network_allow`)]);
});

it("a filter that has ended is replaced", async () => {
  const { sandbox_id } = await daemon.get("/v1/sandboxes/one");
  const filters = findFilters(join(daemon.dataDir, "sandboxes", String(sandbox_id)));
  expect(filters).toHaveLength(1);
  process.kill(filters[0]!, "SIGKILL");
  await daemon.says("a sandbox has a new network filter");
  expect(await reached(ALL)).toEqual([PUBLIC, MIRROR]);
});

it("another mode applies to running sandboxes after a restart", async () => {
  onTestFinished(async () => {
    delete env["TEMPLATECENTER_GUEST_NETWORK"];
    await daemon.stop();
    await daemon.start();
  });
  env["TEMPLATECENTER_GUEST_NETWORK"] = "open";
  await daemon.kill();
  await daemon.start();
  expect(await reached(ALL)).toEqual(ALL);
});
