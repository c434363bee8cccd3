/**
 * Tells the library that is preloaded into QEMU (native/host/open-shim/memory.c) how to put a
 * layer's pages over the full memory, and reads what that library notes for the next layer.
 */
import { open, writeFile } from "node:fs/promises";
import { join } from "node:path";
import {
  PAGE_BYTES,
  hasPacks,
  type LayerRun,
  type SavedMemory,
} from "../../memory/saved-memory.ts";
import { VM_FILES } from "../command.ts";
import type { FileMapping } from "../process/process-maps.ts";
import { findGuestMemory } from "./written-pages.ts";

/**
 * The longest runs are mapped, so that all VMs of the layer share them. The others are copied:
 * each mapped run costs two of the 65,530 mappings that a process has by default.
 */
const MAX_MAPPED_RUNS = 4_096;

const chooseMapped = (runs: readonly LayerRun[]): Set<LayerRun> =>
  new Set([...runs].sort((a, b) => b.count - a.count).slice(0, MAX_MAPPED_RUNS));

export async function writePlan(vmDir: string, runs: readonly LayerRun[]): Promise<void> {
  const mapped = chooseMapped(runs);
  const steps = runs.flatMap((run) => [
    ...[run.page, run.count, run.pack, run.packPage],
    Number(mapped.has(run)),
  ]);
  await writeFile(join(vmDir, VM_FILES.plan), new Uint32Array(steps), { mode: 0o600 });
}

/** @throws Error unless the process has followed the plan, with exactly these files */
export async function assertLayerMapped(
  pid: number,
  memory: SavedMemory,
  mappings?: readonly FileMapping[],
): Promise<void> {
  if (!hasPacks(memory)) return;
  const { layerBytes } = await findGuestMemory(pid, memory, mappings);
  const planned = [...chooseMapped(memory.layer.runs)].reduce((sum, { count }) => sum + count, 0);
  if (layerBytes !== planned * PAGE_BYTES) throw new Error("QEMU has not mapped the memory layer");
}

/**
 * Returns a byte for each page, which is not 0 if the VM's balloon has ever given the page back.
 */
export async function readDroppedPages(vmDir: string, { layer }: SavedMemory): Promise<Uint8Array> {
  const path = join(vmDir, VM_FILES.dropped);
  const file = layer && (await open(path, "r").catch(() => undefined));
  if (layer === undefined || file === undefined) return new Uint8Array();
  try {
    // QEMU decides on the file's size.
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(layer.memoryPages));
    const marks = buffer.subarray(0, bytesRead);
    // The marks only save space, so a damaged file counts as empty. Wrong marks would lose pages.
    return marks.some((mark) => mark > 1) ? new Uint8Array() : marks;
  } catch {
    return new Uint8Array();
  } finally {
    await file.close();
  }
}
