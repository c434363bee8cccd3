/** The MACs of sealed layers: written by the daemon's code, and used by the library in qemu-io. */
import { execFileSync, spawnSync } from "node:child_process";
import { createCipheriv, hash } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { BINARIES } from "../../../scripts/lib/native.mjs";
import { listLayers, readDisk } from "../../../src/runtime/disk/disk-folder.ts";
import { LayerMacs } from "../../../src/runtime/disk/layer-macs.ts";
import { commitMerge, listTrims, prepareMerge } from "../../../src/runtime/disk/layer-merges.ts";
import { LayeredDisks } from "../../../src/runtime/disk/layered-disks.ts";
import { readLayerVersion, readMacHeader } from "../../../src/runtime/disk/mac-file.ts";
import { CLUSTER } from "../../../src/runtime/disk/qcow2.ts";
import { trimLayer } from "../../../src/runtime/disk/trim-layer.ts";
import { volumeDisk } from "../../../src/runtime/disk/volume-images.ts";
import { WorkQueues } from "../../../src/system/work/work-queues.ts";
import { realClock as clock } from "../../../src/system/clock.ts";
import { createDisks, diskIo, toQemuImage, writeToDisk } from "../../support/disks.ts";
import { recordedLog } from "../../support/storage.ts";
import { scaled } from "../../support/time-scale.ts";

const HEADER_BYTES = 56;
const DATA = Buffer.alloc(CLUSTER, 65);
const WRITES = ["write -P 65 0 2M", "write -P 0 2M 64k"];
const IO_ERROR = "Input/output error";
const { signal } = new AbortController();
const eventually = <T>(check: () => T | Promise<T>) => vi.waitFor(check, scaled(10_000));

function overwrite(path: string, at: number, bytes: Buffer): void {
  const fd = fs.openSync(path, "r+");
  fs.writeSync(fd, bytes, 0, bytes.length, at);
  fs.closeSync(fd);
}

/** Keeps the file's write time, as a failing disk does. */
function corrupt(path: string, at: number, bytes: Buffer): void {
  const time = execFileSync("stat", ["-c", "%y", path], { encoding: "utf8" });
  overwrite(path, at, bytes);
  execFileSync("touch", ["-d", time, path]);
}

async function setUp() {
  const dir = fs.mkdtempSync(join(tmpdir(), "tc-layer-macs-"));
  onTestFinished(() => fs.rmSync(dir, { recursive: true }));
  const { disks: withoutMacs, content } = createDisks(dir);
  const [log, readManifest] = [recordedLog(), vi.fn(diskIo.readManifest)];
  const queues = new WorkQueues({ clock, log });
  const start = async () => {
    const macs = new LayerMacs(dir, { ...withoutMacs.deps, content, readManifest, clock, log });
    const stop = await macs.start(queues);
    onTestFinished(stop);
    return { stop, macsDir: macs.dir, disks: new LayeredDisks({ ...withoutMacs.deps, macs }) };
  };
  const { stop, macsDir, disks } = await start();
  const disk = volumeDisk(join(dir, "disk"));
  await disks.replace(disk, { sizeBytes: 1_024 * CLUSTER, files: [] });
  const bottom = (location = disk) => listLayers(readDisk(location)).at(-1)!;
  return {
    dir,
    macsDir,
    disk,
    disks,
    withoutMacs,
    content,
    readManifest,
    start,
    stop,
    bottom,
    async save(commands = WRITES, by = disks) {
      await writeToDisk(by, disk, ...commands);
      await by.seal(disk);
    },
    awaitIdle: () =>
      eventually(() => expect(queues.status().filter(({ running }) => running > 0)).toEqual([])),
    /** Returns the file of MACs, once it is current. */
    awaitMacs: ({ path, digest } = bottom()) =>
      eventually(async () => {
        const { name, writtenNs } = await readLayerVersion(path);
        expect(await readMacHeader(join(macsDir, name))).toEqual({ digest, writtenNs });
        return join(macsDir, name);
      }),
    read(commands = WRITES) {
      const reads = commands.flatMap((one) => ["-c", one.replace("write", "read")]);
      const env = {
        ...process.env,
        LD_PRELOAD: BINARIES["open-shim"].path,
        TEMPLATECENTER_LAYER_MACS: macsDir,
      };
      const image = toQemuImage(readDisk(disk).files);
      const { status, output } = spawnSync("qemu-io", ["-r", ...reads, image], { env });
      return status === 0 ? "intact" : output.join("");
    },
  };
}

test("a MAC replaces the hash only until somebody writes to the layer", async () => {
  const on = await setUp();
  await on.save(["write -P 65 0 4M"]);
  const [file, { path }] = [await on.awaitMacs(), on.bottom()];
  expect(on.readManifest, "sealing has computed the MACs").not.toHaveBeenCalled();
  // This chunk is in the second batch of the read.
  const [stored, at] = [fs.readFileSync(file), fs.readFileSync(path).indexOf(DATA) + 35 * CLUSTER];
  const read = () => on.read([`read -P 66 -s ${35 * CLUSTER} -l 64k 0 4M`]);
  const macAt = HEADER_BYTES + (at / CLUSTER) * 16;
  const computeMac = (chunk: Buffer) => {
    const recorded = hash("sha256", DATA, "buffer");
    const cipher = createCipheriv("aes-128-gcm", stored.subarray(8, 24), recorded.subarray(0, 12));
    cipher.setAAD(Buffer.concat([chunk, recorded])).final();
    return cipher.getAuthTag();
  };
  expect(stored.subarray(macAt, macAt + 16)).toEqual(computeMac(DATA));

  // Stands for another chunk with the same MAC, which only the hash tells apart.
  const other = Buffer.alloc(CLUSTER, 66);
  overwrite(file, macAt, computeMac(other));
  corrupt(path, at, other);
  expect(read()).toBe("intact");
  overwrite(path, at, other);
  expect(read()).toContain(IO_ERROR);
});

test("one changed bit in data, zeros, a table or a hash gives an error, although the write time stays", async () => {
  const on = await setUp();
  await on.save();
  await on.awaitMacs();
  const { path } = on.bottom();
  const intact = fs.readFileSync(path);
  const data = intact.indexOf(DATA);
  const zeros = data + 32 * CLUSTER;
  const recorded = intact.indexOf(hash("sha256", DATA, "buffer"));
  for (const at of [data - 1, data, zeros - 1, zeros, zeros + CLUSTER - 1, recorded + 31]) {
    corrupt(path, at, Buffer.of(intact[at]! ^ 1));
    expect(on.read(), `byte ${at}`).toContain(IO_ERROR);
    corrupt(path, at, intact.subarray(at, at + 1));
  }
  expect(on.read()).toBe("intact");
});

test("damaged MACs neither fail a read nor hide damage", async () => {
  const on = await setUp();
  await on.save();
  const [file, { path }] = [await on.awaitMacs(), on.bottom()];
  const stored = fs.readFileSync(file);
  corrupt(path, fs.readFileSync(path).indexOf(DATA), Buffer.alloc(CLUSTER));
  for (const bytes of [Buffer.from(stored).fill(0, 8), stored.subarray(0, HEADER_BYTES), ""]) {
    fs.writeFileSync(file, bytes);
    expect(on.read(["read -P 65 64k 1M"])).toBe("intact");
    expect(on.read()).toContain(IO_ERROR);
  }
});

test("a layer of another node or release is hashed once, and its copy gets MACs too", async () => {
  const on = await setUp();
  await on.save(WRITES, on.withoutMacs);
  await on.disks.check(on.disk);
  await on.awaitMacs();
  await on.stop();
  const { disks } = await on.start();
  await disks.check(on.disk);
  await on.awaitIdle();
  expect(on.readManifest).toHaveBeenCalledOnce();

  const copy = volumeDisk(join(on.dir, "copy"));
  fs.cpSync(on.disk.dir, copy.dir, { recursive: true });
  await disks.check(copy);
  expect(await on.awaitMacs(on.bottom(copy))).not.toBe(await on.awaitMacs());
});

test("a damaged layer gets no new MACs until it is repaired, and then with another key", async () => {
  const on = await setUp();
  await on.save();
  const [file, { path, digest }] = [await on.awaitMacs(), on.bottom()];
  const [stored, at] = [fs.readFileSync(file), fs.readFileSync(path).indexOf(DATA)];
  overwrite(path, at, Buffer.of(0));
  await on.disks.check(on.disk);
  await eventually(() => expect(on.content.isSuspect(digest)).toBe(true));
  expect(fs.readFileSync(file)).toEqual(stored);
  overwrite(path, at, DATA);
  on.content.setSuspect(digest, false);
  expect(fs.readFileSync(await on.awaitMacs()).subarray(8, 24)).not.toEqual(stored.subarray(8, 24));
});

test("the results of a trim and of a merge get MACs, which are removed with their layers", async () => {
  const on = await setUp();
  const { disks, disk } = on;
  await on.save(["write -P 65 0 4M"]);
  await on.awaitMacs();
  expect(on.read(["readv -P 65 512 3M 1k"])).toBe("intact");
  await on.save(["write -P 66 2M 2M"]);
  const [layers] = await listTrims(disks, disk, "full");
  expect(await trimLayer(disks, disk, layers!, signal)).toBeDefined();
  const trimmed = await on.awaitMacs();
  for (const mib of [4, 6]) await on.save([`write -P 66 ${mib}M 2M`]);
  const scratchDir = join(on.dir, "merge");
  const merge = await prepareMerge(disks, disk, {
    scratchDir,
    withSpace: (_, work) => work(),
    signal,
  });
  await commitMerge(disks, disk, merge!);
  fs.rmSync(scratchDir, { recursive: true });
  expect(await on.awaitMacs()).not.toBe(trimmed);
  expect(on.read(["read -P 65 0 2M", "read -P 66 2M 6M"])).toBe("intact");
  await on.content.collect();
  await eventually(() => expect(fs.readdirSync(on.macsDir)).toHaveLength(1));

  // As after a crash, or after a release that keeps no MACs has run.
  await on.stop();
  await disks.remove(disk);
  await on.content.collect();
  fs.writeFileSync(join(on.macsDir, "interrupted.new"), "");
  await on.start();
  await eventually(() => expect(fs.readdirSync(on.macsDir)).toEqual([]));
});

test("a layer is sealed and read although its MACs cannot be stored", async () => {
  const on = await setUp();
  fs.rmdirSync(on.macsDir);
  fs.writeFileSync(on.macsDir, "");
  await on.save();
  await on.awaitIdle();
  expect(on.read()).toBe("intact");
});
