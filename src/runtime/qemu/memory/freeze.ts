/**
 * Saves a running guest to files with a short pause. The guest is paused while the pages it has
 * written are read, its devices' state is saved and its disks get new overlays. The memory layer is
 * written after the guest has resumed.
 */
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readingFile, type Clock } from "../../../domain/index.ts";
import { findFreePages, type CapturedMemory } from "../../memory/free-pages.ts";
import { UnknownKernel } from "../../memory/kernel-memory.ts";
import { writeLayer } from "../../memory/layer-writer.ts";
import { PreviousSave, type PreviousSaveDeps } from "../../memory/previous-save.ts";
import { readSavedMemory } from "../../memory/saved-memory.ts";
import { backingFile } from "../../vm/folders/vm-folder.ts";
import type { SaveOptions, SaveTimings } from "../../vm/hypervisor.ts";
import { BACKING_FILES, VM_FILES } from "../command.ts";
import { joinStates } from "./device-state.ts";
import { ProcessMemory, type MemoryReader } from "./guest-memory.ts";
import { readDroppedPages } from "./layer-plan.ts";
import { readMemoryLayout, reportsFreePages } from "./memory-queries.ts";
import { MonitorMemory } from "./monitor-memory.ts";
import type { Qmp } from "../qmp.ts";
import { suspendGuest } from "../suspend.ts";
import { WrittenPages } from "./written-pages.ts";

/** Temporary file in the folder of the result. */
const OVERFLOW = "memory.overflow";
/** A layer with fewer pages is written without a search for free pages, which would gain little. */
const MIN_SEARCHED_PAGES = 4_096;

export interface Freeze extends Omit<SaveOptions, "disks" | "beforeSuspend"> {
  readonly qmp: Qmp;
  readonly pid: number;
  readonly vmDir: string;
  readonly content: PreviousSaveDeps["content"];
  /** Called right before the pause. */
  readonly beforePause: () => Promise<{
    /** Called in the pause. */
    readonly switchDisks: () => Promise<unknown>;
    /** As in `SaveOptions`. */
    readonly kernelNote: number | undefined;
  }>;
  readonly clock: Clock;
}

/**
 * When this settles, successfully or not, the guest is running again, unless `staySuspended`.
 * @throws Error, or the signal's reason
 */
export async function freeze(frozen: Freeze): Promise<SaveTimings> {
  const { vmDir, to, digests, clock, signal, isOfTemplate } = frozen;
  const began = clock.monotonic();
  const from = await readSavedMemory(vmDir, backingFile);
  // The new layer may link the packs, and could not be loaded with a damaged pack.
  await digests.verify(from);
  // The first layer over a full memory needs its digest, which takes a while.
  await digests.describeFullMemory(from);
  const { switchDisks, kernelNote } = await frozen.beforePause();
  await rm(join(vmDir, VM_FILES.devices), { force: true });
  const pages = await WrittenPages.open(frozen.pid, from);
  const previousSave = new PreviousSave(vmDir, frozen);
  let memory: MemoryReader | undefined;
  try {
    const reader = (memory = await openMemory(frozen, pages));
    await reader.prepare();
    // Before the pause: a page that the guest drops after it may have been in use at the pause.
    const dropped = await readDroppedPages(vmDir, from);
    signal.throwIfAborted();
    const liveMs = clock.monotonic() - began;
    const { pauseMs, written } = await pause(frozen, reader, switchDisks);
    const free = await tryFindFreePages(frozen, pages, { from, written }, kernelNote);
    const previous = await previousSave.borrow(from);
    const captured = { from, previous, written, dropped, free };
    const layer = await writeLayer({ ...captured, isOfTemplate, to, digests, signal });
    await writeState(vmDir, to);
    if (!frozen.staySuspended) await previousSave.replace(to, layer, frozen.keepsPacks === true);
    return { pauseMs, liveMs };
  } finally {
    await Promise.all([memory?.close(), pages.close(), previousSave.release()]);
  }
}

async function tryFindFreePages(
  { qmp, onStep }: Freeze,
  pages: WrittenPages,
  memory: Pick<CapturedMemory, "from" | "written">,
  noteAddress: number | undefined,
): Promise<Uint8Array | undefined> {
  const { runs: earlier = [], packs = [] } = memory.from.layer ?? {};
  // A template's pack takes its space in any case.
  const own = earlier.filter(({ pack }) => packs[pack]?.isOfTemplate !== true);
  const runs = [...memory.written.runs, ...own];
  const isSmall = runs.reduce((sum, { count }) => sum + count, 0) < MIN_SEARCHED_PAGES;
  if (noteAddress === undefined || isSmall || !(await reportsFreePages(qmp))) return undefined;
  try {
    return await findFreePages({
      ...memory,
      noteAddress,
      layout: await readMemoryLayout(qmp, pages),
    });
  } catch (error) {
    if (!(error instanceof UnknownKernel)) throw error;
    onStep(`the guest's free pages are saved too: ${error.message}`);
    return undefined;
  }
}

async function openMemory(
  { qmp, pid, vmDir, to, staySuspended }: Freeze,
  pages: WrittenPages,
): Promise<MemoryReader> {
  try {
    return await ProcessMemory.open(pid, pages, staySuspended ? undefined : join(to, OVERFLOW));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== "EACCES" && code !== "EPERM") throw error;
    return new MonitorMemory(qmp, vmDir, pages);
  }
}

/**
 * Captures memory, disk and devices at one moment. QEMU handles disk and devices one by one while
 * the pages are read.
 */
async function pause(
  { qmp, clock, hold, staySuspended }: Freeze,
  memory: MemoryReader,
  switchDisks: () => Promise<unknown>,
) {
  const stood = listenForPause(qmp);
  const resume = () => qmp.execute("cont").finally(() => hold.end());
  try {
    await suspendGuest(qmp, clock, hold);
    const saved = [
      switchDisks(),
      // Despite its name, this works with every hypervisor. No other command saves devices without
      // memory.
      qmp.execute("xen-save-devices-state", { filename: VM_FILES.devices, live: false }),
    ];
    const taken = memory.take();
    for (const result of await Promise.allSettled([taken, ...saved])) {
      if (result.status === "rejected") throw result.reason;
    }
    if (!staySuspended) await resume();
    return { pauseMs: stood.milliseconds(), written: await taken };
  } catch (error) {
    await resume();
    throw error;
  } finally {
    stood.stop();
  }
}

async function writeState(vmDir: string, to: string): Promise<void> {
  const devices = join(vmDir, VM_FILES.devices);
  const saved = await readFile(devices);
  const state = await readingFile(join(vmDir, BACKING_FILES.state), async (path) =>
    joinStates(await readFile(path), saved),
  );
  await writeFile(join(to, VM_FILES.state), state, { mode: 0o600 });
  await rm(devices);
}

/** Measures the time between the guest's stop and resume, by the timestamps of QEMU's events. */
function listenForPause(qmp: Qmp) {
  let stopped = 0;
  let resumed = 0;
  const stop = qmp.onEvent(({ event, at }) => {
    if (event === "STOP") stopped = at;
    if (event === "RESUME") resumed = at;
  });
  return { milliseconds: () => Math.max(0, resumed - stopped), stop };
}
