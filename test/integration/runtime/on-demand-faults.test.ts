/** Real guests whose root file system is served on demand, under faults and in every operation. */
import { execFileSync } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, readdirSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { packPath } from "../../../src/domain/index.ts";
import { decodeEntry } from "../../../src/formats/packs/entries.ts";
import { scanPack } from "../../../src/formats/packs/pack-file.ts";
import { MIB, openChunkNode } from "../../support/chunks.ts";
import { guestAssets, makeGuestRootfs, webGuest } from "../../support/guest.ts";
import { listPacks, measurePacks } from "../../support/packs.ts";
import { realClock } from "../../support/real-clock.ts";
import { Guests, warmBase } from "./guests.ts";
import { DROP_CACHES, OnDemand } from "./on-demand.ts";
import { scaled } from "../../support/time-scale.ts";

const on = new Guests(webGuest());
/** Smaller than the image, so that chunks are evicted and fetched again all the time. */
const LIMIT_BYTES = 16 * MIB;
const lazy = new OnDemand(on, LIMIT_BYTES);
const FILES = ["f0", "f1", "f2", "f3", "f4", "f5"].map((name) => ({
  name,
  bytes: randomBytes(4 * MIB),
}));
const sumOf = (index: number) => `${hash("md5", FILES[index]!.bytes)}  -\n`;
const read = (sandboxId: string, index: number) =>
  lazy.sh(sandboxId, `${DROP_CACHES}; /bin/busybox md5sum </data/f${index}`);
const kernelErrors = (sandboxId: string) =>
  lazy.sh(sandboxId, "/bin/busybox dmesg | /bin/busybox grep -i -e 'i/o error' -e 'ext4-fs error'");
const POLL = { timeout: scaled(60_000) };

beforeAll(async () => {
  await guestAssets();
  mkdirSync(on.dataDir, { recursive: true });
  mkdirSync(join(on.short, "tree/data"), { recursive: true });
  for (const { name, bytes } of FILES) writeFileSync(join(on.short, "tree/data", name), bytes);
  await lazy.start(makeGuestRootfs(on.short, "64M"));
  on.rootfsPath = lazy.rootfsPath;
  on.template = await on.driver.makeSnapshot(on.bootOf("tpl", on.guest));
});

afterEach(async () => {
  for (const id of ["a", "b"]) if (!lazy.net.nodes.has(id)) await openChunkNode(lazy.net, id);
  await on.clear();
});

afterAll(async () => {
  await lazy.end();
  await on.end();
});

test("30 kills of the disk server and the loss of a holder change no byte", async () => {
  await on.restore("one");
  const files = FILES.map(({ name }) => name).join(" ");
  // Ends the round in which the file appears.
  const loop = `while :; do for f in ${files}; do ${DROP_CACHES}; /bin/busybox md5sum </data/$f; done
    [ -e /tmp/end ] && break; done 2>&1`;
  const output = lazy.sh("one", loop);
  const before = lazy.disks.status().restarts;
  for (let kill = 1; kill <= 30; kill++) {
    // Some servers die while they start, the others after they have served for a while. Each
    // third lives long enough to reset the pause between restarts, which else grows to seconds.
    await realClock.sleep(kill % 10 === 0 ? 0 : kill % 3 === 0 ? 300 : (kill * 37) % 100);
    await lazy.killServer();
    if (kill === 15) await lazy.net.nodes.get("a")?.kill();
    if (kill % 10 === 9) continue;
    const { restarts } = lazy.disks.status();
    await expect
      .poll(() => lazy.disks.status().restarts, { ...POLL, interval: 5 })
      .not.toBe(restarts);
  }
  await lazy.sh("one", ": >/tmp/end");
  const sums = (await output).split(/(?<=\n)/);
  expect(sums.length % FILES.length).toBe(0);
  expect(sums).toEqual(sums.map((_, n) => sumOf(n % FILES.length)));
  expect(lazy.disks.status().restarts - before).toBeGreaterThanOrEqual(24);
  expect(await kernelErrors("one")).toBe("");
  expect(lazy.node.cache.evictedBytes).toBeGreaterThan(0);
  expect(measurePacks(lazy.node.cache.dir, "cache")).toBeLessThanOrEqual(LIMIT_BYTES);
});

test("without a holder a guest waits with a note, can be deleted, and goes on later", async () => {
  await Promise.all([on.restore("one"), on.restore("two")]);
  await Promise.all([read("one", 0), read("two", 0)]);
  for (const id of ["a", "b"]) await lazy.net.nodes.get(id)?.kill();
  await lazy.node.chunks.reclaim(Infinity);
  await lazy.awaitClosedPacks();
  const reading = read("one", 1);
  read("two", 1).catch(() => undefined);
  const note =
    "its guest waits for parts of its image: no node that holds the image can be reached (a, b)";
  await expect.poll(() => on.driver.list(), POLL).toMatchObject([{ note }, { note }]);
  await expect(on.driver.pause({ sandboxId: "one" })).rejects.toThrow(note);
  // The agent reads such a file itself, and so stops responding.
  const download = (await on.driver.guest("two")).read("/data/f2").then(buffer);
  await expect(download).rejects.toThrow(note);

  await on.driver.remove("two");
  expect(await on.processes()).toHaveLength(1);
  await expect.poll(() => lazy.disks.status().waitingGuests, POLL).toBe(1);

  await openChunkNode(lazy.net, "b");
  expect(await reading).toBe(sumOf(1));
  await expect.poll(async () => (await on.driver.list())[0]?.note, POLL).toBeUndefined();
  expect(await kernelErrors("one")).toBe("");
});

test("the disk server outlives the daemon, and a daemon of another version replaces it", async () => {
  const { ports } = await on.restore("one");
  const page = `#!/bin/sh
printf "Content-Type: text/plain\\r\\n\\r\\n"
${DROP_CACHES}; /bin/busybox md5sum </data/f2`;
  const path = "/srv/cgi-bin/sum";
  await lazy.sh("one", `printf %s '${page}' >${path}; /bin/busybox chmod +x ${path}`);
  const get = async () => (await fetch(`http://127.0.0.1:${ports["80"]!.port}/cgi-bin/sum`)).text();
  await lazy.node.chunks.reclaim(Infinity);
  await lazy.awaitClosedPacks();
  expect(await get()).toBe(sumOf(2));
  const servers = await lazy.servers();

  await lazy.closeDaemon();
  expect(await get()).toBe(sumOf(2));
  await lazy.openDaemon();
  expect(await read("one", 3)).toBe(sumOf(3));
  expect(await lazy.servers()).toEqual(servers);

  await lazy.closeDaemon();
  await lazy.openDaemon("2");
  await expect.poll(lazy.servers, POLL).not.toContain(servers[0]);
  expect(await read("one", 4)).toBe(sumOf(4));
});

test("damaged chunks and a lost manifest are fetched again before a guest sees them", async () => {
  const { pid } = await on.restore("one");
  expect(await read("one", 5)).toBe(sumOf(5));
  const { dir } = lazy.node.cache;
  await lazy.closeDaemon();
  await lazy.killServer();
  for (const [n, pack] of listPacks(dir, "cache").entries()) {
    // The records keep their headers, or the pack is cut off as after a power cut.
    const bytes = readFileSync(packPath(dir, pack));
    for (const entry of scanPack(dir, pack)) {
      const { offset, length } = decodeEntry(entry);
      bytes.writeUInt8(~bytes.readUInt8(offset + length - 1) & 0xff, offset + length - 1);
    }
    writeFileSync(packPath(dir, pack), n % 2 ? bytes : bytes.subarray(0, 100));
  }
  rmSync(join(dir, "images"), { recursive: true });
  await lazy.openDaemon();
  expect(await read("one", 5)).toBe(sumOf(5));
  // QEMU itself has no file of the chunk store.
  const open = readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`));
  expect(open.filter((path) => path.startsWith(dir))).toEqual([]);
});

test("such a sandbox is paused, snapshotted, forked, committed, copied from and restarted", async () => {
  const { driver, guest } = on;
  const { pid } = await on.restore("one");
  expect(pid).toBeDefined();
  await lazy.sh("one", "echo mine >/srv/own");
  await driver.pause({ sandboxId: "one" });
  const resumed = await driver.resume({ sandboxId: "one", guest });
  expect(await read("one", 0)).toBe(sumOf(0));

  const copies = [{ sandboxId: "copy", dir: on.sandboxDir("copy") }];
  expect(await driver.fork({ sandboxId: "one", copies, guest })).toMatchObject([
    { sandboxId: "copy" },
  ]);
  expect(await read("copy", 1)).toBe(sumOf(1));

  await lazy.sh("one", "/bin/busybox sync");
  const snapshot = await on.take("one", "snap-1");
  await on.restore("again", snapshot);
  expect(await read("again", 2)).toBe(sumOf(2));
  const to = join(on.short, "committed.ext4");
  await driver.flattenSnapshot({ snapshot, to, keep: true });
  const debugfs = (path: string) =>
    execFileSync("debugfs", ["-R", `cat ${path}`, to], { maxBuffer: 8 * MIB, stdio: "pipe" });
  expect(debugfs("/srv/own").toString()).toBe("mine\n");
  for (const { name, bytes } of FILES) expect(debugfs(`/data/${name}`).equals(bytes)).toBe(true);

  for (const id of ["copy", "again"]) await driver.remove(id);
  process.kill(resumed.pid!, "SIGKILL");
  await expect.poll(() => driver.ended(), POLL).toMatchObject([{ sandboxId: "one" }]);
  const parts: Uint8Array[] = [];
  for await (const part of await driver.stoppedFiles!("one").read("/data/f3")) parts.push(part);
  expect(Buffer.concat(parts).equals(FILES[3]!.bytes)).toBe(true);
  await driver.restart!({ sandboxId: "one", guest });
  expect(await lazy.sh("one", "cat /srv/own")).toBe("mine\n");
  expect(await read("one", 4)).toBe(sumOf(4));
});

test("a warm guest of the base takes such an image, also from the next disk server", async () => {
  const { probe: _probe, ...guest } = on.guest;
  const image = on.keep(
    await on.driver.makeSnapshot({ ...on.bootOf("image", guest), usesBase: true }),
  );
  await warmBase(on.driver, guest);
  const warm = await on.processes();
  expect([(await on.restore("one", image, guest)).pid]).toEqual(warm);
  expect(await read("one", 0)).toBe(sumOf(0));
  await lazy.killServer();
  expect(await read("one", 1)).toBe(sumOf(1));
});
