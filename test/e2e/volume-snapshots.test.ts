/** Snapshots and resizing of volumes with real guests. e2fsck judges the file systems. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { readDisk } from "../../src/runtime/disk/disk-folder.ts";
import { volumeDisk } from "../../src/runtime/disk/volume-images.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { toQemuImage } from "../support/disks.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";

const MIB = 1024 ** 2;
let a: TestDaemon;
let b: TestDaemon;

beforeAll(async () => {
  ({ daemon: a } = await startWebDaemon());
  b = await startMember(a, "b");
});
afterAll(() => Promise.all([a.remove(), b.remove()]));

const shell = (id: string, script: string) => cli(a, `sandbox exec ${id} -- sh -c`, script);
const run = (id: string, volume: string) => cli(a, `sandbox run web --id ${id} --volume ${volume}`);
const sizeMib = async (id: string) =>
  Number(await shell(id, "df -m /data | awk 'END { print $(NF-4) }'"));

/** Plays the journal back, and then expects no error. */
async function check(node: TestDaemon, file: string): Promise<void> {
  const copy = join(node.dataDir, "checked.ext4");
  // A merge may replace the files meanwhile.
  await vi.waitFor(
    () =>
      execa("qemu-img", [
        "convert",
        "-U",
        toQemuImage(readDisk(volumeDisk(join(node.dataDir, file))).files),
        copy,
      ]),
    scaled(60_000),
  );
  await execa("/usr/sbin/e2fsck", ["-p", "-E", "journal_only", copy], { reject: false });
  const { exitCode, stdout } = await execa("/usr/sbin/e2fsck", ["-fn", copy], { reject: false });
  expect(exitCode, stdout).toBe(0);
  await rm(copy);
}

it("grows a volume that is free, in use or paused, and keeps its files", async () => {
  await cli(a, "volume create grown --size 16MiB");
  await cli(b, "volume resize grown 100MiB");
  await run("one", "grown:/data");
  expect(await sizeMib("one")).toBeGreaterThanOrEqual(100);
  await shell("one", "echo kept > /data/note; head -c 90000000 /dev/zero > /data/large");
  await cli(a, "volume resize grown 300MiB");
  expect(await sizeMib("one")).toBeGreaterThanOrEqual(300);
  await cli(a, "sandbox pause one");
  // Beyond 8 GiB the group descriptors need more blocks than the image has reserved.
  await cli(a, "volume resize grown 20GiB");
  await cli(a, "sandbox resume one");
  expect(await sizeMib("one")).toBeGreaterThanOrEqual(20 * 1024);
  expect(await shell("one", "rm /data/large; cat /data/note; ls -A /dev | grep grow || true")).toBe(
    "kept\n",
  );
  const shrunk = await a.cli(["volume", "resize", "grown", "1GiB"]);
  expect(shrunk.stderr).toContain("volume grown has 20.0 GiB, and cannot shrink");
  await cli(a, "sandbox delete one");
  await check(a, "volumes/grown.ext4");
  expect((await a.get("/v1/volumes/grown"))["used_bytes"]).toBeLessThan(200 * MIB);
  await cli(a, "volume delete grown");
});

/** Counts in 40 files, one after the other, so that a moment has at most one step in them. */
const COUNT = `n=0; while :; do n=$((n + 1)); for f in $(seq 10 49); do
  echo $n > /data/next; sync /data/next; mv /data/next /data/count-$f; done; done`;

it("takes snapshots of one moment, also over a kill of the daemon, moves them and rolls back", async () => {
  await cli(a, "volume create data --size 512MiB");
  await run("writer", "data:/data");
  await shell(
    "writer",
    "head -c 1000000 /dev/urandom > /tmp/x; for n in $(seq 100); do cat /tmp/x; done > /data/large",
  );
  await shell("writer", `(${COUNT}) >/dev/null 2>&1 & echo $! > /pid`);
  await shell("writer", "until [ -e /data/count-49 ]; do sleep 0.1; done");

  const interrupted = a.request("POST", "/v1/volumes/data/snapshots", { name: "cut" });
  interrupted.catch(() => undefined);
  const hasOverlay = async () => (await a.names("volumes/data.ext4.layers/overlays")).length > 1;
  await expect.poll(hasOverlay, { interval: 1, timeout: scaled(60_000) }).toBe(true);
  await a.kill();
  await a.start();
  await shell("writer", "echo unsynced > /data/note");
  await waitFor("the overlay's removal", async () => !(await hasOverlay()));
  expect(await a.names("volume-snapshots")).toEqual([]);

  expect(await cli(b, "volume snapshot create data live")).toBe("snapshot created: data:live\n");
  await shell("writer", "kill $(cat /pid); echo later > /data/note");
  await check(a, "volume-snapshots/data:live.ext4");
  await cli(b, "volume create copy --from data:live");
  await run("reader", "copy:/data:ro");
  expect(await shell("reader", "cat /data/note")).toBe("unsynced\n");
  const counts = (await shell("reader", "cat /data/count-*")).trim().split("\n").map(Number);
  expect(counts).toEqual(counts.toSorted((x, y) => y - x));
  expect([counts.length, Math.max(...counts) - Math.min(...counts) <= 1]).toEqual([40, true]);
  await cli(a, "sandbox delete reader");
  await cli(a, "volume delete copy");

  // Moves take the snapshots along.
  await shell("writer", "rm /data/large");
  await cli(a, "sandbox pause writer");
  await cli(a, "volume snapshot create data paused");
  const refused = await a.cli(["volume", "snapshot", "rollback", "data", "live"]);
  expect(refused.stderr).toContain("sandbox writer has the volume data: stop or delete that");
  await cli(a, "sandbox resume writer");
  await cli(a, "sandbox move writer b");
  expect(await a.names("volume-snapshots")).toEqual([]);
  await cli(a, "volume resize data 1GiB");
  expect(await sizeMib("writer")).toBeGreaterThanOrEqual(1024);
  await cli(a, "sandbox delete writer");
  await cli(a, "volume snapshot delete data paused");
  await cli(a, "volume move data a");
  expect(await cli(b, "volume snapshot list data")).toMatch(/^NAME.*\nlive +512.*\n$/);
  await cli(b, "volume snapshot rollback data live");
  await run("after", "data:/data");
  expect(await shell("after", "cat /data/note")).toBe("unsynced\n");
  expect(await sizeMib("after")).toBeGreaterThanOrEqual(1024);
  await cli(a, "sandbox delete after");
  await cli(a, "volume delete data");
  for (const node of [a, b]) expect(await node.names("volume-snapshots")).toEqual([]);
});
