/** Snapshots from bundles, backups and other members: their disks and their descriptions. */
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import type { DiskFile } from "../../../src/runtime/disk/file-reader.ts";
import { mergeToLayer, mergeToRaw } from "../../../src/runtime/disk/merge-files.ts";
import { CLUSTER, emptyOverlay } from "../../../src/runtime/disk/qcow2.ts";
import { VM_FILES } from "../../../src/runtime/qemu/command.ts";
import { QEMU_FORMAT } from "../../../src/runtime/qemu/format.ts";
import { readIntactSnapshot } from "../../../src/runtime/vm/folders/snapshot-record.ts";
import { FLAT_DISK } from "../../../src/runtime/vm/folders/vm-folder.ts";
import { copyFiles, importFiles } from "../../../src/runtime/vm/snapshots/transfer.ts";
import { createRootfsDriver } from "../../../src/runtime/rootfs/driver.ts";
import { errorText, frozenSchema, type RuntimeDriver } from "../../../src/domain/index.ts";
import { createDisks, diskIo } from "../../support/disks.ts";
import { realClock as clock } from "../../support/real-clock.ts";
import {
  codes,
  writeInputFile,
  parseJson,
  scratchPath,
  type Parser,
  type Target,
} from "../target.ts";

/** Ends within a cluster. */
const DISK_BYTES = 4 * CLUSTER + 512;
/** An input has only the start of each cluster, so that changes hit the header and the tables. */
const START_BYTES = 128;

/** Gives the input of an overlay with data and zeros, and with the numbers at these offsets. */
export function overlayWith(numbers: Readonly<Record<number, bigint>> = {}): Buffer {
  const bytes = Buffer.alloc(7 * START_BYTES).fill("data", 5 * START_BYTES);
  emptyOverlay(DISK_BYTES).copy(bytes, 0, 0, START_BYTES);
  const cluster = (index: number) => BigInt(index * CLUSTER) | (1n << 63n);
  const tables = { [L1]: cluster(4), [L2]: cluster(5), [L2 + 8]: 1n, [L2 + 32]: cluster(6) };
  for (const [at, value] of Object.entries({ ...tables, ...numbers })) {
    bytes.writeBigUInt64BE(value, Number(at));
  }
  return bytes;
}
export const L1 = 3 * START_BYTES;
export const L2 = 4 * START_BYTES;

function overlayFile(bytes: Buffer): string {
  const file = openSync(scratchPath("overlay"), "w");
  for (let at = 0; at < bytes.length; at += START_BYTES) {
    const start = bytes.subarray(at, at + START_BYTES);
    writeSync(file, start, 0, start.length, (at / START_BYTES) * CLUSTER);
  }
  closeSync(file);
  return scratchPath("overlay");
}

function unusedPath(): string {
  rmSync(scratchPath("result"), { force: true });
  return scratchPath("result");
}

const toInput = (path: string, kind: DiskFile["kind"] = "qcow2") => ({
  files: [{ path, kind }],
  sizeBytes: DISK_BYTES,
  salt: "",
});

const BELOW = Buffer.alloc(DISK_BYTES, "below");

/** Returns the disk that the overlays show, lowest first. */
async function readDisk(...overlays: string[]): Promise<Buffer> {
  const raw = writeInputFile(BELOW, "raw");
  for (const overlay of overlays) await mergeToRaw(diskIo, toInput(overlay), raw, "over");
  const disk = readFileSync(raw);
  assert.equal(disk.length, DISK_BYTES);
  return disk;
}

const overlay = (read: (path: string) => Promise<unknown>): Parser => ({
  samples: [overlayWith()],
  maxBytes: 16 * START_BYTES,
  refuses: (error) => / is (cut short|damaged: it )/.test(errorText(error)),
  read: ({ bytes }) => read(overlayFile(bytes)),
});

export const overlays: Target = () => ({
  apply: overlay(readDisk),
  merge: overlay(async (path) => {
    const merged = unusedPath();
    await mergeToLayer(diskIo, toInput(path), merged);
    assert.ok((await readDisk(merged)).equals(await readDisk(path)), "the merged disk differs");
    return true;
  }),
  keep: overlay(async (path) => {
    const kept = unusedPath();
    await mergeToLayer(
      { ...diskIo, listExtents: async () => [{ start: 0, end: DISK_BYTES }] },
      {
        ...toInput(writeInputFile(BELOW, "raw"), "raw"),
        mask: { ...toInput(path), keeps: "hidden" },
      },
      kept,
    );
    assert.ok((await readDisk(path, kept)).equals(BELOW), "the former disk is not kept");
    return true;
  }),
});

type Import = Parameters<RuntimeDriver["importSnapshot"]>[0];

/** The QEMU driver's description of the files below. */
export const DESCRIPTION = {
  format: 1,
  memory_mib: 1,
  cpus: 2,
  disk_bytes: DISK_BYTES,
  rootfs_bytes: 6,
  volume_drive_0: 3,
  volume_drive_1: -1,
};

export const snapshots: Target = () => {
  const extra = { guest_cpu: "qemu64 abc" };
  const given = {
    templateId: "snap-a",
    dir: scratchPath("snapshot"),
    rootfsPath: writeInputFile("rootfs", "ext4"),
    versions: { guest_image_version: "1", agent_version: "1", kernel_version: "1", extra },
  };
  const memory = { name: VM_FILES.memory, path: writeInputFile(Buffer.alloc(1024 ** 2), "memory") };
  const state = { name: VM_FILES.state, path: writeInputFile("state", "state") };
  const qemu = { format: QEMU_FORMAT, layeredDisks: createDisks().disks };
  const refuses = codes("snapshot_failed");
  const intoQemu = async (description: Import["description"], disk: Buffer) => {
    const files = [memory, state, { name: FLAT_DISK, path: overlayFile(disk) }];
    const snapshot = await importFiles(qemu, { ...given, description, files }, undefined);
    await readIntactSnapshot(QEMU_FORMAT, snapshot.dir);
    // It can be passed on.
    return copyFiles(qemu, { ...given, snapshot, dir: scratchPath("copy") }, undefined);
  };
  const described = (sample: object, take: (found: Import["description"]) => unknown): Parser => ({
    samples: [sample],
    refuses,
    read({ text }) {
      const { data } = frozenSchema.shape.description.safeParse(parseJson(text));
      return data && take(data);
    },
  });
  const rootfs = createRootfsDriver({ sandboxesDir: scratchPath("none"), clock, readManifest });
  return {
    disk: { ...overlay(readDisk), refuses, read: ({ bytes }) => intoQemu(DESCRIPTION, bytes) },
    qemu: described(DESCRIPTION, (description) => intoQemu(description, overlayWith())),
    rootfs: described({ format: 1, rootfs_bytes: 6 }, (description) =>
      rootfs.importSnapshot({ ...given, description, files: [state] }),
    ),
  };
};
