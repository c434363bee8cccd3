/**
 * Gets the pages that a guest has written from QEMU itself, by its monitor. This is slower than
 * reading them from the process, but works where the kernel forbids that: with
 * `kernel.yama.ptrace_scope` a process may read only those that it has started, and a sandbox may
 * be older than the daemon.
 */
import { mkdir, open, rm, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { VM_FILES } from "./command.ts";
import type { MemoryReader } from "./guest-memory.ts";
import type { Qmp } from "./qmp.ts";
import type { Run, WrittenPages } from "./written-pages.ts";

/** Folder for saved memory in the VM's own folder, which is QEMU's working directory. */
const SAVED = `${VM_FILES.scratch}/memory`;
/** Runs with smaller gaps are saved by one command, which takes longer than copying the gap. */
const GAP_BYTES = 262_144;
const PART_BYTES = 1_048_576;
/** The guest's memory continues here when it does not fit below its devices. */
const UPPER = 0x1_0000_0000;

/** Part of the memory file that one command saves, with the written pages in it. */
interface Group {
  readonly from: number;
  to: number;
  readonly runs: Run[];
}

export class MonitorMemory implements MemoryReader {
  readonly #qmp: Qmp;
  readonly #folder: string;
  readonly #pages: WrittenPages;
  /** Offset in the memory file from which on the guest has the memory at `UPPER`. */
  #split = Number.POSITIVE_INFINITY;

  constructor(qmp: Qmp, vmDir: string, pages: WrittenPages) {
    this.#qmp = qmp;
    this.#folder = join(vmDir, SAVED);
    this.#pages = pages;
  }

  async prepare(): Promise<void> {
    await this.close();
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    const first = await this.#findOffset(0);
    if (first !== 0) throw new Error("the guest's memory does not begin as expected");
    this.#split = (await this.#findOffset(UPPER)) ?? Number.POSITIVE_INFINITY;
  }

  async take(file: FileHandle): Promise<() => Promise<void>> {
    const groups = groupRuns(await this.#pages.list(), this.#split);
    for (const [index, { from, to }] of groups.entries()) {
      const val = from < this.#split ? from : from - this.#split + UPPER;
      const filename = `${SAVED}/${index}`;
      await this.#qmp.execute("pmemsave", { val, size: to - from, filename });
    }
    return async () => {
      for (const [index, group] of groups.entries()) {
        await copyRuns(join(this.#folder, String(index)), group, file);
      }
    };
  }

  close(): Promise<void> {
    return rm(this.#folder, { recursive: true, force: true });
  }

  /** Returns the offset in the memory file of a guest's address. Undefined if it has no memory. */
  async #findOffset(guestAddress: number): Promise<number | undefined> {
    const text = await this.#qmp.monitor(`gpa2hva 0x${guestAddress.toString(16)}`);
    const address = Number(/ is (0x[0-9a-f]+)$/i.exec(text)?.[1]);
    const mapping = this.#pages.mappings.find(
      (one) => address >= one.address && address < one.address + one.bytes,
    );
    return mapping && address - mapping.address + mapping.offset;
  }
}

/** Joins runs that lie close to each other, but never across `split`. */
export function groupRuns(runs: readonly Run[], split: number): Group[] {
  const groups: Group[] = [];
  for (const run of runs.flatMap((one) => cut(one, split))) {
    const last = groups.at(-1);
    const to = run.offset + run.bytes;
    if (last && run.offset - last.to < GAP_BYTES && last.from < split === run.offset < split) {
      last.to = to;
      last.runs.push(run);
    } else groups.push({ from: run.offset, to, runs: [run] });
  }
  return groups;
}

function cut(run: Run, at: number): Run[] {
  const { offset, address, bytes } = run;
  if (offset >= at || offset + bytes <= at) return [run];
  const below = at - offset;
  return [
    { offset, address, bytes: below },
    { offset: at, address: address + below, bytes: bytes - below },
  ];
}

async function copyRuns(path: string, { from, runs }: Group, file: FileHandle): Promise<void> {
  const source = await open(path, "r");
  try {
    for (const run of runs) {
      for (let done = 0; done < run.bytes; done += PART_BYTES) {
        const part = Buffer.alloc(Math.min(PART_BYTES, run.bytes - done));
        const at = run.offset + done;
        const { bytesRead } = await source.read(part, 0, part.length, at - from);
        if (bytesRead !== part.length) throw new Error("QEMU did not save all of the memory");
        await file.write(part, 0, part.length, at);
      }
    }
  } finally {
    await source.close();
  }
}
