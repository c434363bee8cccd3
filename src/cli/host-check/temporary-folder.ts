/** A folder that goes away with all processes in it, however this process ends; see cleaner.ts. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { AppError } from "../../domain/core.ts";

const CLEANER = fileURLToPath(new URL("./cleaner.js", import.meta.url));

export interface TemporaryFolder {
  readonly path: string;
  /** @throws Error if a process or a file is left */
  remove(): Promise<void>;
}

/** @throws AppError config_invalid */
export async function openTemporaryFolder(parent: string): Promise<TemporaryFolder> {
  const cleaner = spawn(process.execPath, [CLEANER, resolve(parent)], { cwd: "/", detached: true });
  cleaner.stdin.on("error", () => undefined);
  const ended = Promise.all([text(cleaner.stderr), once(cleaner, "exit")]).then(
    ([errors]) => errors || "the process that removes the folder has ended",
  );
  const first = await Promise.race([once(cleaner.stdout, "data"), ended]);
  if (typeof first === "string") {
    throw new AppError("config_invalid", `cannot create a folder in ${parent}: ${first}`, {
      meta: { hint: "set TMPDIR to a folder with 1 GiB of free space" },
    });
  }
  const path = String(first[0]);
  return {
    path,
    async remove() {
      cleaner.stdin.end();
      const why = await ended;
      if (cleaner.exitCode !== 0) throw new Error(`${path} was not removed: ${why}`);
    },
  };
}
