/**
 * Saves leave out free pages and cold cache, and no program notices. The model-based test shows that
 * for other operations, but has no open files in shared volumes or host folders, and never continues
 * from the checkpoint of a running guest.
 */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import type { SandboxInfo } from "../../src/domain/index.ts";
import { operate } from "../support/customers.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import {
  CHECK_HOLDER,
  HOLDER_PATH,
  compileHolder,
  toHolderWork,
} from "../support/memory-holder.ts";
import { scaled } from "../support/time-scale.ts";

const WORK_MIB = 20;
const RECLAIMED = "reclaimed\nintact\n";
const POLL = { timeout: scaled(60_000), interval: 500 };
let a: TestDaemon, b: TestDaemon, c: TestDaemon;
let dir: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-held-"));
  await writeFile(join(dir, "program"), await compileHolder(), { mode: 0o755 });
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
  c = await startMember(a, "c");
});
afterAll(async () => {
  await Promise.all([a, b, c].map((node) => node.remove()));
  await rm(dir, { recursive: true, force: true });
});

const cli = (line: string) => operate(a, line);
const read = async (name: string) => (await a.get(`/v1/sandboxes/${name}`)) as SandboxInfo;
const work = (name: string, ...dirs: string[]) => runShell(a, name, toHolderWork(WORK_MIB, dirs));
const check = (name: string) => runShell(a, name, CHECK_HOLDER);

async function start(name: string, options: string): Promise<void> {
  await cli(`run -d --name ${name} ${options} web sleep 3600`);
  // This also ends the process that serves a host folder.
  onTestFinished(async () => {
    await a.cli(["rm", "-f", name]);
  });
  await cli(`cp ${dir}/program ${name}:${HOLDER_PATH}`);
}

it.each([
  ["pauses", ["pause @", "resume @"]],
  ["moves", ["sandbox move @ b"]],
])("held pages of a shared volume and a host folder outlast %s", async (key, lines) => {
  await mkdir(join(dir, key));
  await start("holder", `-v ${key}:/data:share`);
  await start("served", `-v ${key}:/data:share -v ${dir}/${key}:/work`);
  const dirs = { holder: ["/data/holder"], served: ["/data/served", "/work"] };
  for (const name of ["served", "holder"] as const) {
    await work(name, ...dirs[name]);
    for (const line of lines) await cli(line.replace("@", name));
    expect(await check(name), name).toBe(RECLAIMED);
  }
  expect(await check("served")).toBe("intact\n");
});

it("held pages of a host folder outlast a snapshot, and a reclaim while the guest runs", async () => {
  await mkdir(join(dir, "other"));
  await start("bound", `-v ${dir}/other:/work`);
  await work("bound", "/work");
  await cli("snapshot create bound");
  const readInactiveMib = async () =>
    Number(/Inactive\(file\): +(\d+)/.exec(await runShell(a, "bound", "cat /proc/meminfo"))?.[1]) /
    1_024;
  await expect.poll(readInactiveMib, { ...POLL, interval: 3_000 }).toBeLessThan(WORK_MIB / 2);
  expect(await check("bound")).toBe(RECLAIMED);
});

it("held pages outlast the recovery from a running guest's checkpoint", async () => {
  await start("durable", "--durable --checkpoint-every 5s -v own:/data");
  await cli("sandbox move durable b");
  await work("durable", "/data");
  // The first new checkpoint may have begun during the work.
  const readCheckpoint = async () => (await read("durable")).checkpoint?.taken_at;
  for (let count = 0; count < 2; count++) {
    const before = await readCheckpoint();
    await expect.poll(readCheckpoint, POLL).not.toBe(before);
  }
  await b.killAll();
  onTestFinished(async () => {
    await b.start();
    await expect.poll(() => a.get("/v1/nodes/b"), POLL).toMatchObject({ healthy: true });
  });
  await expect.poll(() => cli("sandbox recover durable --accept-data-loss"), POLL).toBeDefined();
  await cli("resume durable");
  expect(await check("durable")).toContain("intact");
  expect(await work("durable", "/data")).toContain("intact");
});
