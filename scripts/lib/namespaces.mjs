// Runs a test program in its own mount, network and PID namespaces.
import { spawnSync } from "node:child_process";
import { compileProgram } from "./program.mjs";

/**
 * Passes this process's arguments on, and returns the exit code.
 * @param {string} path of the program's source
 * @param {string} script runs as process 1, and has the program's command line in `"$@"`
 */
export async function runInNamespaces(path, script) {
  const spaces = ["--mount", "--net", "--pid", "--mount-proc", "--kill-child"];
  const program = [process.execPath, await compileProgram(path), ...process.argv.slice(2)];
  const args = [...spaces, "sh", "-ec", script, "sh", ...program];
  const { status, error } = spawnSync("unshare", args, { stdio: "inherit" });
  if (error !== undefined) console.error(`unshare cannot be run: ${error.message}`);
  return status ?? 1;
}
