// Preloaded into a daemon: makes its host seem to have only the memory that a test grants. The file
// SMALL_HOST_FILE has the free MiB while no sandbox has a process; each process takes 64 MiB.
import fs, { existsSync, readdirSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";

const file = process.env.SMALL_HOST_FILE;
const sandboxes = join(process.argv[process.argv.indexOf("--data-dir") + 1], "sandboxes");
const { readFileSync } = fs;

fs.readFileSync = (path, ...rest) => {
  if (path !== "/proc/meminfo" || !existsSync(file)) return readFileSync(path, ...rest);
  const awake = readdirSync(sandboxes).filter((id) => existsSync(join(sandboxes, id, "qmp.sock")));
  const mib = Number(readFileSync(file, "utf8")) - 64 * awake.length;
  return `MemAvailable: ${Math.max(0, mib) * 1_024} kB\n`;
};
syncBuiltinESMExports();
