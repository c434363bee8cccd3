/**
 * Runs scripts with unmodified clients from npm. They need a newer Node.js than this project, so
 * both are installed into a cache folder of the tests, once for each set of versions.
 */
import { execFile } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { npmEnvironment } from "./npm.ts";

const run = promisify(execFile);

interface Clients {
  readonly name: string;
  readonly packages: Readonly<Record<string, string>>;
}

const NODE = { [`node-linux-${process.arch}`]: "24.23.0" };

const cacheDir = process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache");

/** Installs them unless an earlier run has. @returns their folder */
export async function installPackages({ name, packages }: Clients): Promise<string> {
  const content = JSON.stringify({ private: true, dependencies: { ...packages, ...NODE } });
  const version = createHash("sha256").update(content).digest("hex").slice(0, 12);
  const dir = join(cacheDir, "templatecenter", `${name}-${version}`);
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

interface SdkRun {
  readonly code: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

export interface SdkOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** Runs a module that may import the packages. */
export async function runWithPackages(
  clients: Clients,
  script: string,
  { env = {}, timeoutMs = 240_000 }: SdkOptions = {},
): Promise<SdkRun> {
  const dir = await installPackages(clients);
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
