/**
 * Tells the next daemon that a sandbox's process is frozen on purpose. The mark is an empty file,
 * which a full disk still takes. Its name has the process, so that it applies to no later process.
 */
import { readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isAlive, type ProcessId } from "../../../system/processes/process-id.ts";
import { exists } from "./sandbox-folders.ts";

const PREFIX = "frozen-";

const toPath = (dir: string, { pid, startTicks }: ProcessId): string =>
  join(dir, `${PREFIX}${pid}-${startTicks}`);

/** For the folder of a sandbox that has no process. */
export async function removeFrozenMarks(dir: string): Promise<void> {
  for (const name of await readdir(dir))
    if (name.startsWith(PREFIX)) await rm(join(dir, name), { force: true });
}

export class FrozenMarks {
  /** The marks that the disk has refused. */
  readonly #unwritten = new Set<string>();

  async has(dir: string, process: ProcessId): Promise<boolean> {
    const path = toPath(dir, process);
    return this.#unwritten.has(path) || exists(path);
  }

  async add(dir: string, process: ProcessId): Promise<void> {
    const path = toPath(dir, process);
    await writeFile(path, "", { mode: 0o600 }).catch(() => this.#unwritten.add(path));
    // A process's exit removes its mark, and that may have happened before this write.
    if (!(await isAlive(process).catch(() => true))) await this.delete(dir, process);
  }

  async delete(dir: string, process: ProcessId): Promise<void> {
    const path = toPath(dir, process);
    this.#unwritten.delete(path);
    await rm(path, { force: true });
  }
}
