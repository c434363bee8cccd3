/** Implements `DriverLayers`: what merges, the scrub and transfers need to know of the driver. */
import { stat } from "node:fs/promises";
import { basename, join } from "node:path";
import type { DriverLayers, LinkedFile, StoredFile } from "../../../domain/index.ts";
import { listLayers, readDisk } from "../../disk/disk-folder.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { listMemoryContent, readSavedMemory } from "../../memory/saved-memory.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import { foldersIn } from "../folders/sandbox-folders.ts";
import { listSavedDisks } from "../folders/saved-volumes.ts";
import { isWorkFolder } from "../folders/snapshot-folders.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import {
  PAUSED,
  backingFile,
  hasSavedMemory,
  readVmRecord,
  snapshotDisk,
  vmDisk,
} from "../folders/vm-folder.ts";
import type { Hypervisor } from "../hypervisor.ts";
import { exportLayers } from "../snapshots/transfer.ts";
import { Supervisor } from "../supervision/supervisor.ts";
import { compactDisk } from "./compact.ts";

/** A guest may repeat a failed read without end, and each report has all its layers hashed. */
const REPORT_PAUSE_MS = 60_000;
const WARNING =
  "its guest got an I/O error, because a layer of its disk or of a volume may be damaged; the node verifies the layers, and repairs them if there is another copy";

/** A folder that changes or cannot be read is left to the next round. */
async function listFolder(
  { memoryDigests, layeredDisks }: Hypervisor,
  dir: string,
  { isVm, isSandbox }: { isVm: boolean; isSandbox: boolean },
): Promise<StoredFile[]> {
  const { content } = layeredDisks.deps;
  const listDisk = async () => listLayers(readDisk(isVm ? vmDisk(dir) : snapshotDisk(dir)));
  const listVolumes = async () =>
    listSavedDisks(dir, isVm ? {} : await readSnapshot({ dir })).flatMap((disk) =>
      listLayers(readDisk(disk)),
    );
  const memory = await readSavedMemory(dir, isVm ? backingFile : undefined).catch(() => undefined);
  // A sandbox's full memory is listed by its path in the store, because another file may soon
  // replace it in the folder.
  const findFullMemory = async (): Promise<StoredFile[]> => {
    if (memory === undefined) return [];
    if (!isSandbox && memory.layer !== undefined) return listMemoryContent(memory).slice(0, 1);
    const { fullPath: path } = memory;
    const { dev, ino, nlink } = await stat(path);
    const findStored = async () => content.findByIdentity({ dev, ino, nlink });
    if ((await findStored()) === undefined) {
      const { fullDigest: digest } = await memoryDigests.describeFullMemory(memory);
      if ((await content.find(digest)) !== undefined) return [];
      await content.add({ path, digest });
      if ((await findStored()) === undefined) await content.drop(digest);
    }
    return [(await findStored()) ?? []].flat();
  };
  const packs = memory === undefined ? [] : listMemoryContent(memory).slice(1);
  return [
    ...(await listDisk().catch(() => [])),
    ...(await listVolumes().catch(() => [])),
    ...packs,
    ...(await findFullMemory().catch(() => [])),
  ];
}

async function* listLinks({ deps }: Supervisor): AsyncGenerator<LinkedFile> {
  const { hypervisor, sandboxesDir, templatesDir, buildsDir } = deps;
  for (const parent of [sandboxesDir, templatesDir, buildsDir ?? []].flat()) {
    for (const name of await foldersIn(parent)) {
      if (name.startsWith(".") || isWorkFolder(name)) continue;
      const dir = join(parent, name);
      const hasMemory = await hasSavedMemory(dir).catch(() => false);
      const isSandbox = parent === sandboxesDir;
      const owner = isSandbox ? `sandbox ${name}` : join(basename(parent), name);
      for (const file of await listFolder(hypervisor, hasMemory ? join(dir, PAUSED) : dir, {
        isVm: isSandbox && !hasMemory,
        isSandbox,
      }))
        yield { ...file, owner };
    }
  }
}

export function createDriverLayers(vms: Supervisor): Omit<DriverLayers, "onDamage"> {
  const { hypervisor, clock } = vms.deps;
  const { content } = hypervisor.layeredDisks.deps;

  /** By sandbox id: the layers that its guest had at its last error. */
  const errors = new Map<string, { readonly at: number; digests: readonly string[] }>();
  const isRecent = ({ at }: { at: number }) => clock.monotonic() - at < REPORT_PAUSE_MS;
  const isSuspect = (id: string) =>
    errors.get(id)?.digests.some((digest) => content.isSuspect(digest)) === true;

  const report = async (id: string): Promise<void> => {
    if (isRecent(errors.get(id) ?? { at: -Infinity })) return;
    for (const [other, known] of errors)
      if (!isRecent(known) && !isSuspect(other)) errors.delete(other);
    const error = { at: clock.monotonic(), digests: errors.get(id)?.digests ?? [] };
    errors.set(id, error);
    const dir = vms.running.folder(id);
    const volumes = volumesFrom(dir, (await readVmRecord(dir))?.sandbox.volumes);
    const disks = [vmDisk(dir), ...volumes.map(({ path }) => volumeDisk(path))];
    error.digests = disks.flatMap((disk) => listLayers(readDisk(disk))).map(({ digest }) => digest);
    for (const digest of error.digests) content.setSuspect(digest, true);
  };
  vms.onDiskError = (id) => void report(id).catch(() => undefined);

  return {
    onChange: (listener) => void (vms.onDiskChange = listener),
    compact: (key, options) => compactDisk(vms, key, options),
    listLinks: () => listLinks(vms),
    findWarning: (id) => (isSuspect(id) ? WARNING : undefined),
    exportSnapshot: (snapshot) => exportLayers(hypervisor, snapshot),
  };
}
