/** Reads the pages that a guest has written from its QEMU process. */
import { open, rm, type FileHandle } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { writeExactly } from "../../../system/durable.ts";
import type { WrittenMemory } from "../../memory/layer-writer.ts";
import { BATCH_PAGES, inBatches, readExactly } from "../../memory/page-reader.ts";
import { findEnd } from "../../memory/page-table.ts";
import { PAGE_BYTES, type PageRun } from "../../memory/saved-memory.ts";
import type { WrittenPages } from "./written-pages.ts";

/** Limit for pages buffered in this process during the pause. Further pages go to a file. */
const KEPT_BYTES = 268_435_456;

/** Captures written pages, for which the guest needs to be suspended only during `take`. */
export interface MemoryReader {
  /** Does all that can be done while the guest still runs. */
  prepare(): Promise<void>;
  /** Captures the pages that the guest has written since its start. They last until `close`. */
  take(): Promise<WrittenMemory>;
  close(): Promise<void>;
}

export class ProcessMemory implements MemoryReader {
  readonly #pages: WrittenPages;
  readonly #memory: FileHandle;
  readonly #overflowPath: string | undefined;
  #overflow: FileHandle | undefined;
  /** Allocated before the pause, because allocating takes time. */
  #kept: Buffer = Buffer.alloc(0);

  private constructor(pages: WrittenPages, memory: FileHandle, overflowPath: string | undefined) {
    this.#pages = pages;
    this.#memory = memory;
    this.#overflowPath = overflowPath;
  }

  /**
   * @param overflowPath temporary file for the pages that do not fit into the buffer. Undefined if
   *   the guest stays suspended until `close`, so that its pages need no copy.
   * @throws Error EACCES or EPERM when the kernel does not let this process read the other
   */
  static async open(pid: number, pages: WrittenPages, overflowPath: string | undefined) {
    return new ProcessMemory(pages, await open(`/proc/${pid}/mem`, "r"), overflowPath);
  }

  /** Allocates enough for the pages written so far, plus a reserve. */
  async prepare(): Promise<void> {
    if (this.#overflowPath === undefined) return;
    const pages = (await this.#pages.list()).reduce((sum, { count }) => sum + count, 0);
    const bytes = (Math.ceil(pages * 1.25) + 1_024) * PAGE_BYTES;
    this.#kept = Buffer.alloc(Math.min(KEPT_BYTES, bytes));
  }

  async take(): Promise<WrittenMemory> {
    const runs = await this.#pages.list();
    if (this.#overflowPath === undefined) return { runs, read: this.#read };
    return { runs, read: await this.#copy(runs, this.#overflowPath) };
  }

  readonly #read = (page: number, into: Buffer): void =>
    readExactly(this.#memory.fd, into, this.#pages.address + page * PAGE_BYTES);

  /** The copy has the runs one after the other: first in the buffer, then in the file. */
  async #copy(runs: readonly PageRun[], path: string): Promise<WrittenMemory["read"]> {
    const kept = this.#kept;
    const spare = Buffer.allocUnsafe(BATCH_PAGES * PAGE_BYTES);
    const positions = new Uint32Array(findEnd(runs));
    let copied = 0;
    let batches = 0;
    for (const batch of inBatches(runs)) {
      const start = copied * PAGE_BYTES;
      const bytes = batch.reduce((sum, { count }) => sum + count * PAGE_BYTES, 0);
      const fits = start + bytes <= kept.length;
      const into = fits ? kept.subarray(start, start + bytes) : spare.subarray(0, bytes);
      for (const { page, count } of batch) {
        const at = copied * PAGE_BYTES - start;
        this.#read(page, into.subarray(at, at + count * PAGE_BYTES));
        for (let done = 0; done < count; done++) positions[page + done] = copied++;
      }
      if (!fits) {
        const inBuffer = start < kept.length ? into.copy(kept, start) : 0;
        this.#overflow ??= await open(path, "wx+", 0o600);
        await writeExactly(this.#overflow, into.subarray(inBuffer), start + inBuffer - kept.length);
      } else if (++batches % 4 === 0) await nextTurn();
    }
    return (page, into) => {
      const start = (positions[page] ?? 0) * PAGE_BYTES;
      const inBuffer = start < kept.length ? kept.copy(into, 0, start) : 0;
      if (inBuffer === into.length) return;
      const fd = this.#overflow?.fd ?? -1;
      readExactly(fd, into.subarray(inBuffer), start + inBuffer - kept.length);
    };
  }

  async close(): Promise<void> {
    await Promise.all([this.#memory.close(), this.#overflow?.close()]);
    if (this.#overflow && this.#overflowPath) await rm(this.#overflowPath, { force: true });
  }
}
