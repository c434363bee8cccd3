/** The folder for what a client keeps on its machine. */
import { mkdirSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import type { CliIo } from "./io.ts";

/** Creates the folder. */
export function toStatePath({ env }: CliIo, name: string): string {
  const folder = join(env["XDG_STATE_HOME"] || join(homedir(), ".local/state"), "templatecenter");
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  return join(folder, name);
}
