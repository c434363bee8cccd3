/**
 * Runs scripts with the unmodified E2B SDK. It needs a newer Node.js than this project, so both are
 * installed into a cache folder of the tests, once for each set of versions.
 */
import { execFile } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { npmEnvironment } from "./npm.ts";

const run = promisify(execFile);

const PACKAGES = {
  e2b: "2.62.1",
  "@e2b/code-interpreter": "2.9.1",
  [`node-linux-${process.arch}`]: "24.23.0",
};

const cacheDir = process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache");

let installed: Promise<string> | undefined;

/** Installs the SDK unless an earlier run has. @returns its folder */
export const installSdk = (): Promise<string> => (installed ??= install());

async function install(): Promise<string> {
  const content = JSON.stringify({ private: true, dependencies: PACKAGES });
  const version = createHash("sha256").update(content).digest("hex").slice(0, 12);
  const dir = join(cacheDir, "templatecenter", `e2b-sdk-${version}`);
  if (existsSync(dir)) return dir;
  // Other test files may install it at the same time. The first one wins.
  const own = `${dir}.${randomUUID()}`;
  mkdirSync(own, { recursive: true });
  writeFileSync(join(own, "package.json"), content);
  const flags = ["--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error"];
  // This Node.js only installs it.
  flags.push("--no-engine-strict");
  try {
    await run("npm", ["install", ...flags], { cwd: own, env: npmEnvironment(), timeout: 300_000 });
    renameSync(own, dir);
  } catch (error) {
    rmSync(own, { recursive: true });
    if (!existsSync(dir)) throw error;
  }
  return dir;
}

/** Tests start the clients dozens of times, and compiling them takes much of each start. */
export const compileCache = (dir: string) => ({ NODE_COMPILE_CACHE: join(dir, "compiled") });

export interface SdkRun {
  readonly code: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

export interface SdkOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** Runs a module that may import the SDK, as `import { Sandbox } from "e2b"`. */
export async function runSdk(
  script: string,
  { env = {}, timeoutMs = 240_000 }: SdkOptions = {},
): Promise<SdkRun> {
  const dir = await installSdk();
  const node = join(dir, "node_modules", `node-linux-${process.arch}`, "bin/node");
  return new Promise((resolve) => {
    const options = {
      cwd: dir,
      env: { ...process.env, ...compileCache(dir), ...env },
      timeout: timeoutMs,
      maxBuffer: 64 * 1_048_576,
    };
    const args = ["--input-type=module", "--eval", script];
    execFile(node, args, options, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : (error.code ?? error.signal ?? -1), stdout, stderr });
    });
  });
}

/**
 * Runs the body of an async function with everything the SDK exports in `sdk`, and returns its
 * result. @throws Error with the script's own error
 */
export async function evaluateSdk(body: string, options: SdkOptions = {}): Promise<unknown> {
  const script = `
import * as sdk from "e2b";
const main = async () => { ${body} };
process.stdout.write("\\n" + JSON.stringify({ result: (await main()) ?? null }));
process.exit(0);`;
  const { code, stdout, stderr } = await runSdk(script, options);
  if (code !== 0) throw new Error(`the script ended with ${code}: ${stderr}`);
  return (JSON.parse(stdout.slice(stdout.lastIndexOf("\n"))) as { result: unknown }).result;
}
