/** Freezes instances by signals to their processes, because the contract has no pause. */
import { readFile, readdir } from "node:fs/promises";
import { AppError, errorText } from "../../domain/index.ts";
import { startTicks, type ProcessId } from "../../system/processes/process-id.ts";
import { FrozenMarks } from "../vm/folders/frozen-mark.ts";

async function findProcess(pid: number | undefined): Promise<ProcessId | undefined> {
  if (pid === undefined) return undefined;
  const ticks = await startTicks(pid);
  return ticks === undefined ? undefined : { pid, startTicks: ticks };
}

/** The parent comes first, so that it starts no further child. */
async function signalTree(pid: number, signal: "SIGSTOP" | "SIGCONT"): Promise<void> {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ESRCH") return;
    throw new AppError(
      "driver_unsupported",
      `process ${pid} takes no ${signal} from the daemon: ${errorText(error)}`,
    );
  }
  for (const thread of await readdir(`/proc/${pid}/task`).catch(() => [])) {
    const children = await readFile(`/proc/${pid}/task/${thread}/children`, "utf8").catch(() => "");
    for (const child of children.match(/\d+/g) ?? []) await signalTree(Number(child), signal);
  }
}

export class FrozenInstances {
  readonly #marks = new FrozenMarks();

  async has(dir: string, pid: number | undefined): Promise<boolean> {
    const found = await findProcess(pid).catch(() => undefined);
    return found !== undefined && this.#marks.has(dir, found);
  }

  /** @throws AppError driver_unsupported */
  async freeze(dir: string, pid: number | undefined): Promise<void> {
    const found = await findProcess(pid);
    if (found === undefined)
      throw new AppError(
        "driver_unsupported",
        "the driver exec cannot pause sandboxes, and its executable names no process to freeze",
      );
    await this.#marks.add(dir, found);
    await signalTree(found.pid, "SIGSTOP").catch(async (error: unknown) => {
      await signalTree(found.pid, "SIGCONT").catch(() => undefined);
      await this.#marks.delete(dir, found);
      throw error;
    });
  }

  /** Does nothing for an instance that is not frozen. */
  async thaw(dir: string, pid: number | undefined): Promise<void> {
    const found = (await this.has(dir, pid)) ? await findProcess(pid) : undefined;
    if (found === undefined) return;
    await signalTree(found.pid, "SIGCONT");
    await this.#marks.delete(dir, found);
  }
}
