// Runs a bench in namespaces of its own. dockerd then changes nothing of the host's network, the
// kernel ends every process afterwards, and /proc shows only the processes that are measured.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const SPACES = ["--mount", "--net", "--pid", "--mount-proc", "--kill-child"];
/** The shell stays as process 1, which collects orphans. */
const INSIDE = 'ip link set lo up; trap : INT TERM; "$@"';
const CALL = `const [self, ...call] = process.argv.slice(1);
await (await import(self)).callInside(...call);`;
const resultPath = (dir) => join(dir, "rows.json");

/** Returns the rows of the module's function `measure`, which gets `input`. */
export async function measureIsolated(moduleUrl, input) {
  if (process.getuid() !== 0) throw new Error("this bench needs root, for its namespaces");
  // Short, because the paths of Unix sockets are limited.
  const dir = mkdtempSync(join(tmpdir(), "tcb-"));
  const remove = () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  const call = [import.meta.url, String(moduleUrl), JSON.stringify(input)];
  const node = [process.execPath, "--input-type=module", "-e", CALL, ...call];
  const child = spawn("unshare", [...SPACES, "sh", "-ec", INSIDE, "sh", ...node], {
    stdio: ["ignore", "inherit", "inherit"],
    env: { ...process.env, TMPDIR: dir },
  });
  const onExit = () => {
    child.kill("SIGKILL");
    remove();
  };
  process.once("exit", onExit);
  const [code] = await once(child, "exit");
  try {
    if (code !== 0) throw new Error("the bench has failed");
    return JSON.parse(readFileSync(resultPath(dir), "utf8"));
  } finally {
    process.off("exit", onExit);
    remove();
  }
}

export async function callInside(moduleUrl, input) {
  const { measure } = await import(moduleUrl);
  writeFileSync(resultPath(tmpdir()), JSON.stringify(await measure(JSON.parse(input))));
  process.exit(0);
}
