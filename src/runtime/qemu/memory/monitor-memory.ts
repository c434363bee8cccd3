/**
 * Gets the pages that a guest has written from QEMU itself, by its monitor. This is slower than
 * reading them from the process, but works where the kernel forbids that: with
 * `kernel.yama.ptrace_scope` a process may read only those that it has started, and a sandbox may
 * be older than the daemon.
 */
import { closeSync, openSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { WrittenMemory } from "../../memory/layer-writer.ts";
import { readExactly } from "../../memory/page-reader.ts";
import { findEnd } from "../../memory/page-table.ts";
import { PAGE_BYTES, type PageRun } from "../../memory/saved-memory.ts";
import { VM_FILES } from "../command.ts";
import type { MemoryReader } from "./guest-memory.ts";
import { toGuestAddress, type MemoryLayout } from "../../memory/memory-layout.ts";
import { readMemoryLayout } from "./memory-queries.ts";
import type { Qmp } from "../qmp.ts";
import type { WrittenPages } from "./written-pages.ts";
import { makeFolders } from "../../../system/durable.ts";

/** Folder for saved memory in the VM's own folder, which is QEMU's working directory. */
const SAVED = `${VM_FILES.scratch}/memory`;
/** Runs with smaller gaps are saved by one command, which takes longer than copying the gap. */
const GAP_PAGES = 64;

export class MonitorMemory implements MemoryReader {
  readonly #qmp: Qmp;
  readonly #folder: string;
  readonly #pages: WrittenPages;
  #layout: MemoryLayout = { pages: 0, start: 0, split: 0 };

  constructor(qmp: Qmp, vmDir: string, pages: WrittenPages) {
    this.#qmp = qmp;
    this.#folder = join(vmDir, SAVED);
    this.#pages = pages;
  }

  async prepare(): Promise<void> {
    await this.close();
    await makeFolders(this.#folder, 0o700);
    this.#layout = await readMemoryLayout(this.#qmp, this.#pages);
  }

  async take(): Promise<WrittenMemory> {
    const { split } = this.#layout;
    const runs = (await this.#pages.list()).flatMap((run) => cut(run, split));
    /** For each saved page the first page of its group, which names the group's file. */
    const starts = new Uint32Array(findEnd(runs));
    for (const { page, count } of groupRuns(runs, split)) {
      const val = toGuestAddress(this.#layout, page);
      const filename = `${SAVED}/${page}`;
      await this.#qmp.execute("pmemsave", { val, size: count * PAGE_BYTES, filename });
      starts.fill(page, page, page + count);
    }
    const read = (page: number, into: Buffer) => {
      const start = starts[page] ?? 0;
      const fd = openSync(join(this.#folder, String(start)), "r");
      try {
        readExactly(fd, into, (page - start) * PAGE_BYTES);
      } finally {
        closeSync(fd);
      }
    };
    return { runs, read };
  }

  close(): Promise<void> {
    return rm(this.#folder, { recursive: true, force: true });
  }
}

/** Joins runs that lie close to each other, but never across the page `split`. */
export function groupRuns(runs: readonly PageRun[], split: number): PageRun[] {
  const groups: { readonly page: number; count: number }[] = [];
  for (const { page, count } of runs.flatMap((run) => cut(run, split))) {
    const last = groups.at(-1);
    if (last && page - last.page - last.count < GAP_PAGES && last.page < split === page < split) {
      last.count = page + count - last.page;
    } else groups.push({ page, count });
  }
  return groups;
}

function cut({ page, count }: PageRun, at: number): PageRun[] {
  if (page >= at || page + count <= at) return [{ page, count }];
  return [
    { page, count: at - page },
    { page: at, count: page + count - at },
  ];
}
