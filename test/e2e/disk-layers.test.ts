/** Layers between real daemons.  */
import { rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { damageText, readStart, listDiskFiles } from "../support/disks.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";

const MIB = 1024 ** 2;
const LIMIT_MIB_PER_S = 16;
let a: TestDaemon, b: TestDaemon, c: TestDaemon;
let volumeDisk: SmallDisk;
/** A second cluster, in which only the scrub of `scrubbed` meets the damage. */
let source: TestDaemon, scrubbed: TestDaemon;
/** The damaged files of which another node has a copy. */
let repairable: string[];

/** The scrub begins a minute after a node's start, and reads slowly, so it runs beside all tests. */
async function startDamagedPair(): Promise<void> {
  ({ daemon: source } = await startWebDaemon());
  scrubbed = await startMember(source, "b");
  await cli(source, "tpl redo web --node b --wait");
  for (const [id, flags] of [
    ["held", "--durable --node a"],
    ["alone", "--node b"],
  ] as const) {
    await cli(source, `sandbox run web --id ${id} ${flags}`);
    const script = `yes ${id} | head -c 300000 > /marked; sync; echo 3 > /proc/sys/vm/drop_caches`;
    await shell(id, script, source);
    await cli(source, `sandbox pause ${id}`);
  }
  await scrubbed.stop();
  const { dataDir } = scrubbed;
  const [folder = ""] = await scrubbed.names("copies");
  const held = (await scrubbed.names(`copies/${folder}`)).map((name) => ({
    path: join(dataDir, "copies", folder, name),
  }));
  const starts = await Promise.all(held.map(({ path }) => readStart(path, 3)));
  const layers = held.filter((_, index) => starts[index]?.toString() === "QFI");
  const base = { path: join(dataDir, "sandboxes/alone/paused/memory.base") };
  repairable = [await damageText(layers, "held\nheld"), await damageText([base], "Linux version")];
  await damageText(listDiskFiles(join(dataDir, "sandboxes/alone")), "alone\nalone");
  await scrubbed.start();
}

beforeAll(async () => {
  await startDamagedPair();
  [a, b, c] = await startWebCluster(["--upload-limit", String(LIMIT_MIB_PER_S)]);
  // The volumes of b are on a file system of their own.
  volumeDisk = await SmallDisk.make(512 * MIB);
  await b.stop();
  await rm(join(b.dataDir, "volumes"), { recursive: true });
  await symlink(volumeDisk.path, join(b.dataDir, "volumes"));
  await b.start();
  await vi.waitFor(() => cli(a, "tpl redo web --node b --node c --wait"), {
    timeout: scaled(120_000),
    interval: 1_000,
  });
});
afterAll(async () => {
  await Promise.all([a, b, c, source, scrubbed].map((node) => node.remove()));
  await volumeDisk.remove();
});

const shell = (id: string, script: string, node = a) =>
  cli(node, `sandbox exec ${id} -- sh -c`, script);
/** Past the guest's cache, so that its memory does not get the data. */
const fill = (file: string) =>
  `dd if=/dev/urandom of=${file} bs=256k count=64 iflag=fullblock oflag=direct; sync`;
const sum = (...files: string[]) =>
  `for f in ${files.join(" ")}; do dd if=$f bs=256k iflag=direct 2>/dev/null | md5sum; done`;
const move = async (id: string, node: string) =>
  JSON.parse(await cli(a, `sandbox move ${id} ${node} --json`)) as Record<string, number>;
const take = async (id: string) =>
  String(
    (JSON.parse(await cli(a, `snapshot create ${id} --copies 3 --json`)) as Row)["snapshot_id"],
  );

async function measureData(node: TestDaemon): Promise<number> {
  const folders = ["templates", "sandboxes", "artifacts", "content", "volumes/"];
  const { stdout } = await execa("du", ["-csB1", ...folders], { cwd: node.dataDir, reject: false });
  return Number(/(\d+)\s+\S+$/.exec(stdout)?.[1]);
}

test("a move obeys `upload_limit`, and neither its stop nor a move back sends the disks again", async () => {
  // The first move to b also brings the memory base of a.
  await cli(a, "sandbox run web --id first --node a");
  await move("first", "b");
  await cli(a, "volume create data --size 64MiB");
  await cli(a, "sandbox run web --id mover --volume data:/data");
  const sums = await shell(
    "mover",
    `${fill("/large")}; ${fill("/data/large")}; ${sum("/large", "/data/large")}`,
  );
  await cli(a, "volume snapshot create data one");
  const first = await move("mover", "b");
  expect(first["sent_bytes"]).toBeGreaterThan(32 * MIB);
  expect(first["sent_bytes"]).toBeLessThan(44 * MIB);
  expect(first["total_ms"]).toBeGreaterThan((28 / LIMIT_MIB_PER_S) * 1_000);
  expect(first["final_bytes"]).toBeLessThan(4 * MIB);
  for (const node of ["a", "b", "a"])
    expect((await move("mover", node))["sent_bytes"]).toBeLessThan(5 * MIB);
  expect(await shell("mover", sum("/large", "/data/large"))).toBe(sums);

  const before = await measureData(b);
  await cli(a, "sandbox delete mover");
  await expect
    .poll(() => measureData(b), { timeout: scaled(120_000) })
    .toBeLessThan(before - 32 * MIB);
  await cli(a, "sandbox delete first");
});

test("copies of snapshots share their layers, and repair a layer below a running guest", async () => {
  await cli(a, "sandbox run web --id box --node a");
  const sums = await shell(
    "box",
    `yes MARKER | head -c 300000 > /marked; ${fill("/large")}; ${sum("/marked", "/large")}`,
  );
  await take("box");
  const before = await measureData(b);
  const second = await take("box");
  expect((await measureData(b)) - before).toBeLessThan(10 * MIB);
  await cli(a, `sandbox run ${second} --id copy --node b`);
  expect(await shell("copy", sum("/marked", "/large"))).toBe(sums);

  await damageText(listDiskFiles(join(b.dataDir, "sandboxes/copy")), "MARKER\n");
  await shell("copy", sum("/marked"));
  await b.says("a damaged file was repaired");
  expect(await shell("copy", sum("/marked", "/large"))).toBe(sums);
  await expect.poll(() => b.get("/v1/sandboxes/copy")).not.toHaveProperty("warning");
  for (const id of ["box", "copy"]) await cli(a, `sandbox delete ${id}`);
});

test("a sandbox that writes to a volume continues from a checkpoint of one moment", async () => {
  await cli(a, "volume create log --size 64MiB --node c");
  await cli(a, "sandbox run web --id writer --volume log:/data --checkpoint-every 2s");
  const loop =
    "n=0; until [ -e /stop ]; do n=$((n + 1)); for f in /log /data/log; do echo $n >> $f; done; sync; sleep 0.05; done; echo $n > /last";
  await shell("writer", `(${loop}) >/dev/null 2>&1 &`);
  const seen = new Set<unknown>();
  await waitFor(
    "checkpoints and their merges",
    async () =>
      seen.add(
        ((await a.get("/v1/sandboxes/writer"))["checkpoint"] as Row | undefined)?.["taken_at"],
      ).size > 6,
    240_000,
  );
  await c.killAll();
  onTestFinished(async () => {
    await cli(a, "sandbox delete writer");
    await c.start();
    await waitFor("c to be up", async () => (await a.get("/v1/nodes/c"))["healthy"] === true);
  });
  await vi.waitFor(() => cli(a, "sandbox recover writer --accept-data-loss"), {
    timeout: scaled(120_000),
    interval: 1_000,
  });
  await cli(a, "sandbox resume writer");
  const check =
    "touch /stop; until [ -s /last ]; do sleep 0.1; done; sync; echo 3 > /proc/sys/vm/drop_caches; for f in /log /data/log; do seq $(cat /last) | cmp - $f || exit; done; cat /last";
  expect(Number(await shell("writer", check))).toBeGreaterThan(3);
});

test("the scrub repairs a base and a held checkpoint, and names the owner of a last copy", async () => {
  const poll = { timeout: scaled(240_000), interval: 2_000 };
  const findDamage = async (path: string) => {
    const bytes = await readStart(path);
    return ["#eld\nheld", "#inux version"].filter((text) => bytes.includes(text));
  };
  await expect
    .poll(async () => (await Promise.all(repairable.map(findDamage))).flat(), poll)
    .toEqual([]);
  await expect
    .poll(async () => JSON.stringify(await scrubbed.get("/v1/doctor")), poll)
    .toContain("is damaged, and is used by sandbox alone");
  await cli(source, "sandbox resume alone");
  expect(await shell("alone", "cat /marked 2>&1 >/dev/null || true", source)).toContain(
    "Input/output error",
  );
  expect((await source.get("/v1/sandboxes/alone"))["warning"]).toContain("may be damaged");
});
