// Preloaded into a daemon: makes its host seem to have only the memory that a test grants. The file
// SMALL_HOST_FILE has the MiB that are free above the margin while no sandbox has a process; each
// process takes 64 MiB.
import fs, { existsSync, readdirSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { join } from "node:path";

const HOST = { mib: 8_192, marginMib: 1_024 };

const file = process.env.SMALL_HOST_FILE;
// Threads inherit the environment, but not the arguments.
process.env.SMALL_HOST_DATA ??= process.argv[process.argv.indexOf("--data-dir") + 1];
const sandboxes = join(process.env.SMALL_HOST_DATA, "sandboxes");
const { readFileSync } = fs;

fs.readFileSync = (path, ...rest) => {
  if (path !== "/proc/meminfo" || !existsSync(file)) return readFileSync(path, ...rest);
  const awake = readdirSync(sandboxes).filter((id) => existsSync(join(sandboxes, id, "qmp.sock")));
  const mib = Number(readFileSync(file, "utf8")) - 64 * awake.length;
  return `MemAvailable: ${(HOST.marginMib + Math.max(0, mib)) * 1_024} kB\n`;
};
os.totalmem = () => HOST.mib * 2 ** 20;
syncBuiltinESMExports();
