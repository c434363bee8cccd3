/** Runs the unmodified E2B CLI. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { CLIENTS_DIR, COMPILE_CACHE } from "./npm-clients.ts";
import { scaled } from "./time-scale.ts";

export function e2bCli(
  args: readonly string[],
  env: Readonly<Record<string, string>>,
): Promise<{ code: number; stdout: string; stderr: string }> {
  const main = join(CLIENTS_DIR, "node_modules/@e2b/cli/dist/index.js");
  // Its home has no login of whoever runs the tests.
  const own = {
    ...process.env,
    HOME: CLIENTS_DIR,
    NO_UPDATE_NOTIFIER: "1",
    NO_COLOR: "1",
    ...COMPILE_CACHE,
    ...env,
  };
  return new Promise((resolve) => {
    const child = execFile(
      process.execPath,
      [main, ...args],
      { env: own, timeout: scaled(120_000) },
      (error, stdout, stderr) => {
        const code = error === null ? 0 : typeof error.code === "number" ? error.code : -1;
        resolve({ code, stdout, stderr });
      },
    );
    // The CLI reads its input to the end, for the command.
    child.stdin?.end();
  });
}
