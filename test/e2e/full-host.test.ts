/**
 * A host without a memory limit. Its daemon sees no cgroups, and its /proc/meminfo describes a
 * cgroup, at whose limit the real kernel kills.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { createMemoryCgroup } from "../support/memory-cgroup.ts";
import { cli } from "../support/web-cluster.ts";
import { fill } from "./setup/limited-node.ts";

const HOST_MIB = 1_024;
/** Within the margin of 128 MiB, and within its last third. */
const FREE_MIB = { short: 115, critical: 40 };
const PROGRAM = fileURLToPath(new URL("../support/host-memory.mjs", import.meta.url));

let dir: string;
let cgroup: ReturnType<typeof createMemoryCgroup>;
let reporter: ChildProcess;
let daemon: TestDaemon;

const startProgram = (task: string, argument: string) =>
  spawn(process.execPath, [PROGRAM, task, cgroup.dir, String(HOST_MIB), argument]);
const readFreeMib = () =>
  Number(/MemAvailable: +(\d+)/.exec(readFileSync(join(dir, "meminfo"), "utf8"))?.[1]) / 1_024;

beforeAll(async () => {
  dir = mkdtempSync(join(tmpdir(), "tc-full-host-"));
  cgroup = createMemoryCgroup(HOST_MIB);
  reporter = startProgram("report", join(dir, "meminfo"));
  ({ daemon } = await startWebDaemon([], { cgroup: cgroup.dir }));
  await daemon.stop();
  await waitFor("the report", () => existsSync(join(dir, "meminfo")) && readFreeMib() > 0);
  mkdirSync(join(dir, "empty"));
  daemon.mounts["/proc/meminfo"] = join(dir, "meminfo");
  daemon.mounts["/sys/fs/cgroup"] = join(dir, "empty");
  await daemon.start();
});
afterEach(async () => {
  expect(cgroup.countKills()).toBe(0);
  for (const { sandbox_id } of await daemon.items("/v1/sandboxes"))
    await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
});
afterAll(async () => {
  await daemon.remove();
  reporter.kill();
  await cgroup.remove();
  rmSync(dir, { recursive: true });
});

/** Lets another program fill the host. @returns the function that ends that program */
async function fillHost(freeMib: number) {
  const program = startProgram("take", String(freeMib));
  const ended = new Promise((resolve) => program.once("exit", resolve));
  const end = async () => {
    program.kill();
    await ended;
    await waitFor("free memory", () => readFreeMib() > 2 * FREE_MIB.short);
  };
  onTestFinished(end);
  await waitFor("a full host", () => readFreeMib() <= freeMib);
  return end;
}

const get = (name: string) => daemon.get(`/v1/sandboxes/${name}`);
const sh = (name: string, script: string) => cli(daemon, `exec ${name} sh -ec`, script);
const untilWaiting = (name: string) =>
  waitFor(`${name} to wait`, async () => "memory_wait" in (await get(name)));

/** Starts a command, which is paused halfway because it grows on a full host. */
async function startGrowing(name: string) {
  await cli(daemon, `sandbox run web --name ${name} --memory 256m --shm-size 100m`);
  await sh(name, "busybox mkfifo /dev/shm/go");
  const output = sh(
    name,
    `echo before; : >/dev/shm/ready; : </dev/shm/go; ${fill(90)}; echo after`,
  );
  await sh(name, "until [ -e /dev/shm/ready ]; do busybox sleep 0.1; done");
  const makeRoom = await fillHost(FREE_MIB.short);
  const begun = sh(name, ": >/dev/shm/go");
  await untilWaiting(name);
  return { output: Promise.all([output, begun]).then(([text]) => text), makeRoom };
}

it("only the guest that grows is paused, and its clients wait until there is room", async () => {
  expect((await daemon.cli(["doctor"])).stdout).toMatch(/ok +memory limit +the host's 1.* GiB/);
  await cli(daemon, "sandbox run web --name quiet");
  const { pid } = await get("quiet");
  const { output, makeRoom } = await startGrowing("hungry");
  const { sandbox_id: id, ports } = await get("hungry");
  const [{ port } = { port: 0 }] = Object.values(ports as Record<string, { port: number }>);
  const clients = Promise.all([
    output,
    sh("hungry", "echo new"),
    fetch(`http://127.0.0.1:${port}/health`).then(({ status }) => status),
    daemon
      .request("POST", `/e2b/sandboxes/${String(id)}/connect`, { timeout: 600 })
      .then(({ status }) => status),
  ]);
  expect(await cli(daemon, "sandbox ls")).toContain("waits for memory");
  await cli(daemon, "logs hungry");
  const metrics = await (await fetch(`${daemon.url}/metrics`)).text();
  expect(metrics).toMatch(/^templatecenter_sandboxes_waiting_for_memory(\{.*\})? 1$/m);
  expect((await daemon.cli(["sandbox", "run", "web"])).stderr).toContain("memory");
  expect(await get("hungry")).toHaveProperty("memory_wait.pauses", 1);
  await makeRoom();
  expect(await clients).toEqual(["before\nafter\n", "new\n", 200, 200]);
  expect(await get("quiet")).toMatchObject({ pid });
});

it("an upload, docker's clients and the user of a shared volume last through the pause", async () => {
  const user = new DockerUser();
  onTestFinished(() => user.close());
  await user.open(daemon);
  const main = "echo ready; read line </dev/shm/go; busybox md5sum </dev/shm/big; cat /v/note";
  const script = `busybox mkfifo /dev/shm/go; ${main}`;
  const output = user.docker(`run --name box -m 160m -v data:/v ${BOX} sh -c`, script);
  await waitFor("its start", async () => (await user.attempt("logs box")).stdout === "ready");
  await user.docker(`run -d --name served -v data:/v ${BOX}`);
  await user.docker("exec served sh -c", "echo early >/v/note");
  const makeRoom = await fillHost(FREE_MIB.short);
  const body = randomBytes(48 * 2 ** 20);
  const url = `${daemon.url}/v1/sandboxes/box/files?path=/dev/shm/big`;
  const upload = fetch(url, {
    method: "PUT",
    body,
    headers: { authorization: `Bearer ${user.token}` },
  });
  await waitFor(
    "the pause",
    async () => "memory_wait" in (await user.call("GET", "/sandboxes/box")),
  );
  const clients = Promise.all([output, user.docker("logs -f box"), user.docker("wait box")]);
  const written = user.docker("exec served sh -c", "echo shared >/v/note");
  expect(await user.docker("inspect -f {{.State.Status}} box")).toBe("running");
  await makeRoom();
  expect((await upload).ok).toBe(true);
  await written;
  await user.docker("exec -d box sh -c", "echo >/dev/shm/go");
  const text = `ready\n${createHash("md5").update(body).digest("hex")}  -\nshared`;
  expect(await clients).toEqual([text, text, "0"]);
  await cli(daemon, "token reset");
});

it("the sandbox and its client also continue under the next daemon", async () => {
  const { output, makeRoom } = await startGrowing("hungry");
  await daemon.kill();
  await makeRoom();
  await daemon.start();
  expect(await output).toBe("before\nafter\n");
});

it("an idle guest yields to other programs at last, and returns without a request", async () => {
  await cli(daemon, "sandbox run web --name idle");
  await sh("idle", "echo kept >/dev/shm/note");
  const makeRoom = await fillHost(FREE_MIB.critical);
  await untilWaiting("idle");
  await makeRoom();
  await waitFor("its process", async () => "pid" in (await get("idle")));
  expect(await sh("idle", "cat /dev/shm/note")).toBe("kept\n");
});

it("a guest that a dead daemon has left frozen continues under the next one", async () => {
  await cli(daemon, "sandbox run web --name frozen");
  const pid = Number((await get("frozen"))["pid"]);
  const makeRoom = await fillHost(FREE_MIB.short);
  await waitFor("the shortage", () => existsSync(join(daemon.dataDir, "memory-shortage")));
  await daemon.kill();
  process.kill(pid, "SIGSTOP");
  await makeRoom();
  await daemon.start();
  await waitFor("the VM", () => !/^State:\s+T/m.test(readFileSync(`/proc/${pid}/status`, "utf8")));
});

it("a waiting sandbox that is moved continues on the other node, with its client", async () => {
  const other = await startMember(daemon, "b");
  onTestFinished(async () => {
    await other.cli(["cluster", "leave", "--accept-data-loss"]);
    await other.remove();
  });
  await cli(daemon, "cluster drain b");
  const { output } = await startGrowing("hungry");
  const late = sh("hungry", "echo late");
  await cli(daemon, "cluster undrain b");
  await cli(daemon, "sandbox move hungry b");
  expect(await Promise.all([output, late])).toEqual(["before\nafter\n", "late\n"]);
  expect(await get("hungry")).toMatchObject({ node_id: "b" });
});
