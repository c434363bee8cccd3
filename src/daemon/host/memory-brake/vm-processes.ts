/** Finds, measures and signals this daemon's VMs, without waiting for any other thread. */
import { readdirSync, readlinkSync, realpathSync } from "node:fs";
import type { Clock } from "../../../domain/index.ts";
import { readProcFile } from "../../../system/processes/own-limits.ts";

export interface VmProcess {
  readonly pid: number;
  /** Its working directory, without symbolic links. */
  readonly dir: string;
  /** The memory that it has written. */
  readonly bytes: number;
  readonly isStopped: boolean;
}

export interface VmSearch {
  /** VMs run below these folders. */
  readonly folders: readonly string[];
  /** Is in the command line of each VM. */
  readonly mark: string;
}

/** A new process may still become a VM, and a pid may be reused. */
const YOUNG_MS = 2_000;

function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

export class VmProcesses {
  readonly #search: VmSearch;
  readonly #clock: Pick<Clock, "monotonic">;
  /** By pid: when the process was first seen, and the folder if it is a VM. */
  #known = new Map<string, { readonly since: number; dir?: string | undefined }>();
  #listedAt = -Infinity;

  constructor(search: VmSearch, clock: Pick<Clock, "monotonic">) {
    this.#search = search;
    this.#clock = clock;
  }

  list(): VmProcess[] {
    const now = this.#clock.monotonic();
    const before = now - this.#listedAt > YOUNG_MS ? undefined : this.#known;
    const folders = this.#search.folders.map(
      (folder) => attempt(() => realpathSync(folder)) ?? folder,
    );
    const found: VmProcess[] = [];
    this.#known = new Map();
    this.#listedAt = now;
    for (const pid of readdirSync("/proc")) {
      if (!/^\d+$/.test(pid)) continue;
      const known = before?.get(pid) ?? { since: now };
      this.#known.set(pid, known);
      if (now - known.since < YOUNG_MS) known.dir ??= this.#findFolder(pid, folders);
      if (known.dir === undefined) continue;
      const status = readProcFile(`/proc/${pid}/status`);
      const kib = /^RssAnon:\s+(\d+) kB/m.exec(status)?.[1];
      if (kib === undefined) continue;
      const isStopped = /^State:\s+T/m.test(status);
      found.push({ pid: Number(pid), dir: known.dir, bytes: Number(kib) * 1_024, isStopped });
    }
    return found;
  }

  /** Call this only for a process of a recent list. It may have ended since. */
  signal(pid: number, name: NodeJS.Signals): void {
    attempt(() => process.kill(pid, name));
  }

  #findFolder(pid: string, folders: readonly string[]): string | undefined {
    const dir = attempt(() => readlinkSync(`/proc/${pid}/cwd`)) ?? "";
    if (!folders.some((folder) => dir.startsWith(`${folder}/`))) return undefined;
    // The programs that prepare a VM have its arguments too.
    const command = readProcFile(`/proc/${pid}/cmdline`);
    const isHypervisor = readProcFile(`/proc/${pid}/comm`).includes("qemu");
    return isHypervisor && command.includes(this.#search.mark) ? dir : undefined;
  }
}
