/** Real guests that start from a base snapshot, at sizes of their own. */
import { execFileSync } from "node:child_process";
import { copyFileSync, globSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { toGuestSize, type DriverSnapshot, type GuestSpec } from "../../../src/domain/index.ts";
import { createDisks } from "../../support/disks.ts";
import { fetchState } from "../../support/guest.ts";
import { shareGuests, shell, warmBase } from "./guests.ts";

const on = shareGuests();
const { probe: _probe, ...plain } = on.guest;
const sh = (sandboxId: string, line: string) => shell(on.driver, sandboxId, line);

const sized = (cpus: number, memoryMib: number, guest: GuestSpec = plain): GuestSpec => ({
  ...guest,
  cpuMillis: cpus * 1_000,
  memoryMib,
});

/** The processors that programs can use, and the guest's memory in whole blocks of 128 MiB. */
async function sizeInside(sandboxId: string): Promise<[cpus: number, memoryMib: number]> {
  const text = await sh(sandboxId, "nproc; grep MemTotal /proc/meminfo");
  const [cpus = 0, kib = 0] = (text.match(/\d+/g) ?? []).map(Number);
  return [cpus, Math.ceil(kib / 131_072) * 128];
}

const link = async (templateId: string, rootfsPath = on.rootfsPath) =>
  on.keep(
    await on.driver.makeSnapshot({ ...on.bootOf(templateId, plain), rootfsPath, usesBase: true }),
  );

const start = (sandboxId: string, snapshot: DriverSnapshot, guest: GuestSpec, more: object = {}) =>
  on.driver.restore({
    sandboxId,
    snapshot,
    guest,
    dir: on.sandboxDir(sandboxId),
    sizing: { max: toGuestSize(guest), mayStartAnew: true },
    ...more,
  });

const bases = () => globSync("cpus*", { cwd: join(on.dataDir, "sandboxes/.bases") });

test("images of different sizes share one memory file, and each starts its own command", async () => {
  const larger = join(on.short, "larger.ext4");
  copyFileSync(on.rootfsPath, larger);
  execFileSync("resize2fs", [larger, "96M"], { stdio: "ignore" });
  const basesBefore = bases().length;
  const [first, second] = await Promise.all([link("first"), link("second", larger)]);
  const memory = ({ dir }: DriverSnapshot) => statSync(join(dir, "memory.base")).ino;
  expect(memory(first)).toBe(memory(second));
  expect(bases().length - basesBefore).toBeLessThanOrEqual(1);
  expect(second.bytes).toBeLessThan(1_048_576);

  await warmBase(on.driver, plain);
  const warm = await on.processes();
  const one = await on.restore("one", first, plain);
  expect([one.pid]).toEqual(warm);
  const volume = {
    name: "data",
    path: join(on.short, "data"),
    mountPath: "/data",
    readOnly: false,
  };
  await createDisks().images.make(volume.path, 64 * 1_048_576);
  const script = "echo $WORD > /data/word; exec httpd -f -p 80 -h /srv";
  const guest = { ...plain, command: ["sh", "-c", script], args: [], env: ["WORD=early"] };
  const two = await start("two", second, guest, { volumes: [volume] });
  const states = [await fetchState(one), await fetchState(two)];
  expect(states.map(({ note }) => note)).toEqual(["as built", "as built"]);
  expect(states[0]?.random).not.toBe(states[1]?.random);
  const look = "cat /etc/hostname /sys/block/vda/size /srv/envd /data/word";
  expect(await sh("two", look)).toBe(`two\n${96 * 2_048}\nstarted\nearly\n`);
});

test("a command that ends at once leaves its exit code and log, unless the start is idle", async () => {
  const snapshot = await link("short");
  const guest = { ...plain, command: ["sh", "-c", "echo done; exit 7"], args: [] };
  await on.restore("short", snapshot, guest);
  await on.restore("silent", snapshot, { ...guest, command: ["/bin/busybox", "false"] });
  await expect.poll(() => on.driver.list()).toEqual([]);
  expect(await on.driver.exitStatus!("short")).toEqual({ reason: "exited", exitCode: 7 });
  expect(Buffer.from((await on.driver.commandLog("short")).bytes).toString()).toContain("done\n");
  expect(await on.driver.exitStatus!("silent")).toEqual({ reason: "exited", exitCode: 1 });
  for (const id of ["short", "silent"]) await on.driver.remove(id);

  const missing = { ...plain, command: ["/nothing"], args: [] };
  await expect(on.restore("missing", snapshot, missing)).rejects.toMatchObject({
    code: "command_not_found",
  });
  expect(await on.processes()).toEqual([]);
  await start("idle", snapshot, missing, { isIdle: true });
  expect(await sh("idle", "echo here")).toBe("here\n");
});

test("a size lasts through a resize, a rollback, a new daemon, a pause, a fork and a boot", async () => {
  const sandboxId = "one";
  const started = await start(sandboxId, await link("tpl2"), sized(1, 256));
  expect([started.maxSize, await sizeInside(sandboxId)]).toEqual([
    { cpus: 4, memoryMib: 4_096 },
    [1, 256],
  ]);
  const snapshot = await on.take(sandboxId, "small");

  const guest = sized(2, 512);
  await on.driver.resize!(sandboxId, guest);
  expect(await sizeInside(sandboxId)).toEqual([2, 512]);
  await expect(on.driver.resize!(sandboxId, sized(5, 512))).rejects.toMatchObject({
    code: "size_unavailable",
  });
  await on.driver.rollback({ sandboxId, snapshot, guest });
  await on.driver.close({ keepSandboxes: true });
  await on.openAgain();
  await sh(sandboxId, "echo kept > /srv/note");
  await on.driver.pause({ sandboxId });
  await on.driver.resume({ sandboxId, guest });
  const copies = [{ sandboxId: "copy", dir: on.sandboxDir("copy") }];
  await on.driver.fork({ sandboxId, copies, guest });
  expect(await sizeInside("copy")).toEqual([2, 512]);

  // A snapshot's programs continue, so its machine is the limit.
  const frozen = { sizing: { max: { cpus: 8, memoryMib: 512 }, mayStartAnew: false } };
  await expect(start("large", snapshot, sized(8, 512), frozen)).rejects.toMatchObject({
    code: "size_unavailable",
    message: "sandboxes of small can have at most 4 processors and 4 GiB",
  });

  await on.driver.pause({ sandboxId, isDiskOnly: true });
  const booted = await on.driver.resume({ sandboxId, guest });
  await on.driver.resize!(sandboxId, sized(2, 768));
  expect([(await fetchState(booted)).note, await sizeInside(sandboxId)]).toEqual([
    "kept",
    [2, 768],
  ]);
});

test("a booted template starts anew in a larger machine, and is ready by its probe", async () => {
  const sandbox = await start("large", on.template, sized(2, 384, on.guest));
  const { host, port } = sandbox.ports["80"]!;
  expect((await fetch(`http://${host}:${port}/cgi-bin/state`)).status).toBe(200);
  expect(await sizeInside("large")).toEqual([2, 384]);
  expect(readdirSync(join(on.dataDir, "sandboxes")).join()).not.toContain(".sized");
});

test("without cgroups, a guest that uses memory beyond its size is ended", async () => {
  await start("greedy", await link("tpl3"), plain);
  const online = "for s in /sys/devices/system/memory/memory?/state; do echo online > $s; done";
  const fill = "mount -t tmpfs -o size=1g big /tmp; dd if=/dev/zero of=/tmp/big bs=1M count=900";
  await sh("greedy", `${online}; ${fill}`).catch(() => undefined);
  await expect.poll(() => on.driver.list()).toEqual([]);
  expect(await on.driver.exitStatus!("greedy")).toMatchObject({
    reason: "out_of_memory",
    detail: expect.stringContaining("its size allows") as string,
  });
  await on.driver.remove("greedy");
});

test("a boot can be cancelled while its ready guest does not respond", async () => {
  const [name, cancel] = [`frozen${process.pid}`, new AbortController()];
  const onLog = (line: string) => {
    if (!line.includes("command started")) return;
    process.kill(
      Number(execFileSync("pgrep", ["-f", `guest=templatecenter-boot-${name} `])),
      "SIGSTOP",
    );
    setImmediate(() => cancel.abort(new Error("cancelled")));
  };
  const booting = on.driver.makeSnapshot(on.bootOf(name, plain), { signal: cancel.signal, onLog });
  await expect(booting).rejects.toThrow("cancelled");
  expect(await on.processes()).toEqual([]);
});
