/** Runs the unmodified E2B CLI, installed once into a cache folder beside the SDK. */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { compileCache } from "./npm-clients.ts";
import { installSdk } from "./e2b-sdk.ts";
import { npmEnvironment } from "./npm.ts";

const run = promisify(execFile);
const VERSION = process.env["E2B_CLI_VERSION"] ?? "2.19.0";

/** @returns its folder */
export async function installCli(): Promise<string> {
  const dir = join(dirname(await installSdk()), `e2b-cli-${VERSION}`);
  if (existsSync(dir)) return dir;
  const own = `${dir}.${randomUUID()}`;
  mkdirSync(own, { recursive: true });
  const quiet = ["--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error"];
  const args = ["install", ...quiet, "--prefix", own, `@e2b/cli@${VERSION}`];
  await run("npm", args, { cwd: own, env: npmEnvironment(), timeout: 300_000 });
  // Another test file may have installed it meanwhile.
  if (existsSync(dir)) rmSync(own, { recursive: true });
  else renameSync(own, dir);
  return dir;
}

export async function e2bCli(
  args: readonly string[],
  env: Readonly<Record<string, string>>,
): Promise<{ code: number; stdout: string; stderr: string }> {
  const [sdk, dir] = [await installSdk(), await installCli()];
  const node = join(sdk, "node_modules", `node-linux-${process.arch}`, "bin/node");
  const main = join(dir, "node_modules/@e2b/cli/dist/index.js");
  // Its home has no login of whoever runs the tests.
  const own = {
    ...process.env,
    HOME: dir,
    NO_UPDATE_NOTIFIER: "1",
    NO_COLOR: "1",
    ...compileCache(dir),
    ...env,
  };
  return new Promise((resolve) => {
    const child = execFile(
      node,
      [main, ...args],
      { env: own, timeout: 120_000 },
      (error, stdout, stderr) => {
        const code = error === null ? 0 : typeof error.code === "number" ? error.code : -1;
        resolve({ code, stdout, stderr });
      },
    );
    // The CLI reads its input to the end, for the command.
    child.stdin?.end();
  });
}
