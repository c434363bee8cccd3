/** Suspends projects whose sandboxes cannot simply be paused. */
import { once } from "node:events";
import { mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { FROZEN_NOTE } from "../../src/domain/index.ts";
import { operate } from "../support/customers.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { findFilters } from "../support/network-lab.ts";
import { scaled } from "../support/time-scale.ts";
import {
  MIB,
  customer,
  daemon,
  disk,
  get,
  succeed,
  useSmallDiskNode,
} from "./setup/small-disk-node.ts";
import { Customer } from "../support/projects.ts";

useSmallDiskNode();

const POLL = { timeout: scaled(60_000), interval: 200 };
const CHANGE_MEMORY = "busybox head -c 45000000 /dev/urandom > /dev/shm/data";
const readUptimeS = async (id: string) => parseFloat(await succeed(id, "cat /proc/uptime"));

async function expectFrozen(project: string, id: string): Promise<void> {
  const { code, stderr } = await daemon.cli(["project", "suspend", project]);
  expect([code, stderr]).toEqual([0, expect.stringContaining(`${id} on a: frozen in memory`)]);
  const { note, ports } = await get(id);
  expect(note).toBe(FROZEN_NOTE);
  await expect(fetch(`http://127.0.0.1:${ports["8080"]!.port}/health`)).rejects.toMatchObject({
    cause: { code: "ECONNREFUSED" },
  });
}

it("a full disk freezes the guest, also across a crash, until it can be saved", async () => {
  const id = await (await customer("full", 500)).run();
  await succeed(id, "echo kept > /dev/shm/word");
  await preventSave(id);
  const began = performance.now();
  const uptimeS = await readUptimeS(id);
  await expectFrozen("full", id);
  const frozenAt = performance.now();
  await daemon.kill();
  await daemon.start();
  await expectFrozen("full", id);
  const frozenMs = performance.now() - frozenAt;
  await operate(daemon, "project resume full");
  const ranMs = ((await readUptimeS(id)) - uptimeS) * 1_000;
  expect(ranMs).toBeLessThan(performance.now() - began - frozenMs);
  await fetchSandbox(await get(id), "/health");

  await expectFrozen("full", id);
  await daemon.kill();
  await disk.free();
  await daemon.start();
  await expect.poll(() => get(id), POLL).toMatchObject({ status: "PAUSED" });
  await operate(daemon, "project resume full");
  expect(await succeed(id, "cat /dev/shm/word")).toBe("kept\n");
  await fetchSandbox(await get(id), "/health");
});

/** Gives the guest more changed memory than the node has space. */
async function preventSave(id: string): Promise<void> {
  await succeed(id, CHANGE_MEMORY);
  await disk.fill(11 * MIB);
  onTestFinished(() => disk.free());
}

it("a frozen guest continues although its network filter has ended", async () => {
  const id = await (await customer("unfiltered", 500)).run();
  await preventSave(id);
  await expectFrozen("unfiltered", id);
  process.kill(findFilters(join(daemon.dataDir, "sandboxes", id))[0]!, "SIGKILL");
  await operate(daemon, "project resume unfiltered --timeout 2m");
  await fetchSandbox(await get(id), "/health");
});

it("a frozen guest's mark ends with its process", async () => {
  const { run } = await customer("marked", 500);
  const [paused, killed] = [await run(), await run()];
  const listMarks = async (id: string) =>
    (await readdir(join(daemon.dataDir, "sandboxes", id))).filter((name) =>
      name.startsWith("frozen-"),
    );
  await succeed(killed, CHANGE_MEMORY);
  await preventSave(paused);
  for (const id of [paused, killed]) {
    await expectFrozen("marked", id);
    expect(await listMarks(id)).toHaveLength(1);
  }
  await operate(daemon, `sandbox pause --no-memory ${paused}`);
  expect(await listMarks(paused)).toEqual([]);
  process.kill(Number((await get(killed)).pid), "SIGKILL");
  await expect.poll(() => listMarks(killed), POLL).toEqual([]);
});

it("deleting a frozen guest flushes its volume, although another program has its port", async () => {
  const { run, call } = await customer("writer", 500);
  expect(
    await call(0, "POST", "/v1/volumes", { name: "data", size_bytes: 16 * MIB }),
  ).toMatchObject({ status: 201 });
  const volumes = [{ name: "data", path: "/data" }];
  const id = await run({ volumes });
  await preventSave(id);
  await succeed(id, "echo kept > /data/word");
  await expectFrozen("writer", id);
  const other = createServer().listen((await get(id)).ports["8080"]!.port, "127.0.0.1");
  onTestFinished(() => void other.close());
  await once(other, "listening");
  await operate(daemon, `rm -f ${id}`);
  await disk.free();
  await operate(daemon, "project resume writer");
  expect(await succeed(await run({ volumes }), "cat /data/word")).toBe("kept\n");
});

it("neither a quota nor a blocked agent prevents the pause", async () => {
  const { run, limit, token } = await customer("busy", 500);
  const id = await run();
  // The agent blocks when it writes to a frozen file system.
  await succeed(id, "fsfreeze --freeze /");
  const caller = new Customer(daemon, token);
  const binary = { "content-type": "application/octet-stream" };
  const writing = caller
    .send("PUT", `/v1/sandboxes/${id}/files?path=/file`, "text", binary)
    .catch(() => undefined);
  await limit({ max_disk_bytes: MIB });
  await operate(daemon, "project suspend busy --timeout 5m");
  expect(await get(id)).toMatchObject({ status: "PAUSED" });
  expect(daemon.output).toContain("a guest is saved while its programs run");
  await writing;
  await operate(daemon, "project resume busy --timeout 5m");
  await fetchSandbox(await get(id), "/health");
});

it("keeps the sandbox of run --rm, whose client the suspension ends, with its host folder", async () => {
  const { token } = await customer("attached", 500);
  const dir = await mkdtemp(join(tmpdir(), "tc-folder-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  await writeFile(join(dir, "token"), token, { mode: 0o600 });
  const asProject = (...words: string[]) =>
    daemon.cli(["--server", daemon.url, "--token-file", join(dir, "token"), ...words]);
  const script =
    "echo begun > /work/log; until [ -e /dev/shm/go ]; do sleep 0.2; done; echo ended >> /work/log";
  const readLog = () => readFile(join(dir, "log"), "utf8").catch(() => "");
  const running = asProject(
    "run",
    "--rm",
    "--name",
    "job",
    "-v",
    `${dir}:/work`,
    "web",
    "sh",
    "-c",
    script,
  );
  await expect.poll(readLog, POLL).toBe("begun\n");
  await operate(daemon, "project suspend attached");
  expect((await running).stderr).toContain("project attached is suspended");
  expect(await get("attached%2Fjob")).toMatchObject({ status: "PAUSED" });
  await operate(daemon, "project resume attached");
  // The command serves the folder until the sandbox is deleted.
  const serving = asProject("sandbox", "mount", "job", `${dir}:/work`);
  await succeed("attached/job", ": > /dev/shm/go");
  await expect.poll(readLog, POLL).toBe("begun\nended\n");
  await operate(daemon, "rm -f attached/job");
  expect(await serving).toMatchObject({ code: 0 });
});
