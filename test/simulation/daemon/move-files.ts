/** The driver's part in moves, and the files of checkpoints, over a simulated host. */
import { hashChunks, withDigest } from "../../../src/system/bulk/file-manifest.ts";
import {
  AppError,
  type CheckpointFiles,
  type DriverMoves,
  type SandboxExport,
} from "../../../src/domain/index.ts";
import { guestVersions } from "./driver.ts";
import { COPIES, type Machine, type Vm } from "./machine.ts";

/** Small, so that the few bytes of a simulated file make several chunks. */
const CHUNK_BYTES = 64;

function createFiles(machine: Machine): CheckpointFiles {
  const holder = (path: string) =>
    path.startsWith("/volumes/") && !path.includes("/.incoming-")
      ? machine.volumeFiles
      : machine.moveFiles;
  const read = (path: string): Buffer => {
    const text = holder(path).get(path);
    if (text === undefined) throw new Error(`ENOENT: ${path}`);
    return Buffer.from(text, "latin1");
  };
  const write = (path: string, bytes: Buffer): void => {
    holder(path).set(path, bytes.toString("latin1"));
    if (holder(path) === machine.volumeFiles) machine.unflushedVolumes.add(path);
    if (path.startsWith(COPIES)) machine.unflushedCopies.add(path);
  };
  const manifest = async ({ path }: { path: string }) => {
    await machine.takes(1, 20);
    const bytes = read(path);
    return withDigest({
      sizeBytes: bytes.length,
      chunkSizeBytes: CHUNK_BYTES,
      hashes: await hashChunks(bytes, CHUNK_BYTES),
    });
  };
  return {
    manifest,
    hashChunks,
    verify: async (file) => (await manifest(file)).digest === file.digest,
    noteIntact: async () => undefined,
    identify: async (path) => (holder(path).has(path) ? path : undefined),
    read: async (path, ranges) =>
      Buffer.concat(ranges.map(({ start, length }) => read(path).subarray(start, start + length))),
    async open(path, sizeBytes) {
      await machine.takes(1, 10);
      write(path, Buffer.concat(holder(path).has(path) ? [read(path)] : [Buffer.of(0)], sizeBytes));
      return {
        async write(start, bytes) {
          const content = read(path);
          content.set(bytes, start);
          write(path, content);
        },
        close: async () => undefined,
      };
    },
    async flush(path) {
      await machine.takes(1, 20);
      machine.unflushedVolumes.delete(path);
      machine.unflushedCopies.delete(path);
    },
    async replace(from, to) {
      await machine.takes(1, 20);
      write(to, read(from));
      machine.moveFiles.delete(from);
      for (const path of [from, to]) machine.unflushedCopies.delete(path);
    },
    async link(from, to) {
      if (holder(from).has(from)) write(to, read(from));
      return holder(from).has(from);
    },
    async remove(path) {
      machine.volumeFiles.delete(path);
      for (const one of [...machine.moveFiles.keys()]) {
        if (one === path || one.startsWith(`${path}/`)) machine.moveFiles.delete(one);
      }
    },
  };
}

function createMoves(machine: Machine): DriverMoves {
  const { moveFiles, paused, vms, unflushed } = machine;
  let count = 0;
  const save = async (id: string, from: ReadonlyMap<string, Vm>): Promise<SandboxExport> => {
    await machine.takes(5, 100).catch((cause: unknown) => {
      throw new AppError("snapshot_failed", `${id} could not be saved`, { cause });
    });
    const vm = from.get(id);
    if (vm === undefined) throw new AppError("sandbox_not_found", `${id} is not there`);
    const path = `/exports/${id}-${count++}`;
    // The guest has links to the files of its snapshot, and needs no folder on its next host.
    moveFiles.set(path, JSON.stringify({ ...vm, base: "" }));
    return {
      files: [{ name: "state", path }],
      versions: guestVersions(vm.guest),
      rootfsDigest: vm.rootfs,
      release: async () => void moveFiles.delete(path),
    };
  };
  return {
    preview: (id) => save(id, vms),
    checkpoint: (id) => save(id, vms),
    async rename(id, to, volumes) {
      await machine.takes(1, 20);
      const vm = vms.get(id) ?? paused.get(id);
      for (const place of [vms, paused]) place.delete(id);
      if (vm === undefined) return;
      const sandbox = { ...vm.sandbox, sandboxId: to };
      paused.set(to, { ...vm, sandbox, volumes: volumes.map(({ path }) => path) });
    },
    export: (id) => save(id, paused),
    async import(id, [file]) {
      await machine.takes(1, 20);
      if (paused.has(id) || vms.has(id)) throw new AppError("sandbox_already_exists");
      paused.set(id, JSON.parse(moveFiles.get(file?.path ?? "") ?? "") as Vm);
      unflushed.add(id);
    },
    async flush(id) {
      await machine.takes(5, 150);
      unflushed.delete(id);
    },
  };
}

export const simMoves = (machine: Machine) => ({
  moves: createMoves(machine),
  checkpointFiles: createFiles(machine),
});
