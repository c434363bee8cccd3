/** Checks, also during the faults, the rules that the hosts' disks show. It asks no daemon. */
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";

export interface WatchedDisk {
  readonly name: string;
  readonly daemon: { readonly dataDir: string };
  readonly isDiskFailing: boolean;
}

/** Samples in a row that must show a violation, because the disks are not read at one moment. */
const MIN_SAMPLES = 3;

const listSandboxes = ({ daemon }: WatchedDisk) => listFolder(join(daemon.dataDir, "sandboxes"));

function listFolder(dir: string): string[] {
  try {
    return readdirSync(dir).filter((name) => !name.startsWith("."));
  } catch {
    // A fault has removed the folder.
    return [];
  }
}

export class DiskWatch {
  /** Digests, in hex, of the images of which a whole copy must remain. */
  readonly images = new Set<string>();
  readonly #hosts: readonly WatchedDisk[];
  /** The last change of each guest's disk, by its host, sandbox and file. */
  #changes = new Map<string, number>();
  /** For how many samples each violation has lasted. */
  #lasting = new Map<string, number>();

  constructor(hosts: readonly WatchedDisk[]) {
    this.#hosts = hosts;
  }

  /** Lists the sandboxes that have files on a disk that fails. */
  listEndangered = (): string[] =>
    this.#hosts.filter(({ isDiskFailing }) => isDiskFailing).flatMap(listSandboxes);

  /** Call this less often than guests write. @returns the number of running guests too */
  sample(): { readonly violations: string[]; readonly running: number } {
    const writers = this.#findWriters();
    const seen = [...writers].flatMap(([id, copies]) =>
      copies.length > 1 ? [`two owners: ${id} runs on ${copies.join(" and ")}`] : [],
    );
    for (const hex of this.images) {
      const mayHold = ({ daemon, isDiskFailing }: WatchedDisk) =>
        isDiskFailing ||
        [`sha256/${hex}/rootfs.ext4`, `chunks/held/${hex}`].some((path) =>
          existsSync(join(daemon.dataDir, "artifacts", path)),
        );
      if (!this.#hosts.some(mayHold)) seen.push(`deleted: the last whole copy of ${hex}`);
    }
    this.#lasting = new Map(seen.map((what) => [what, (this.#lasting.get(what) ?? 0) + 1]));
    const violations = seen.filter((what) => this.#lasting.get(what) === MIN_SAMPLES);
    return { violations, running: writers.size };
  }

  /** A process proves nothing: the target of a move has one before its guest may run. */
  #findWriters(): Map<string, string[]> {
    const writers = new Map<string, string[]>();
    const changes = new Map<string, number>();
    for (const host of this.#hosts) {
      for (const id of listSandboxes(host)) {
        const dir = join(host.daemon.dataDir, "sandboxes", id, "disk/overlays");
        const path = join(dir, listFolder(dir)[0] ?? "none");
        const { ino, mtimeMs } = statSync(path, { throwIfNoEntry: false }) ?? {};
        if (mtimeMs === undefined) continue;
        const key = `${host.name} ${id} ${ino}`;
        changes.set(key, mtimeMs);
        const hasWritten = (this.#changes.get(key) ?? mtimeMs) !== mtimeMs;
        if (hasWritten) writers.set(id, [...(writers.get(id) ?? []), host.name]);
      }
    }
    this.#changes = changes;
    return writers;
  }
}
