/** Runs scripts with the unmodified clients of test/clients, which the need `npm-clients` installs. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { findNpmClients } from "../../scripts/lib/tools.mjs";
import { scaled } from "./time-scale.ts";

export const CLIENTS_DIR = findNpmClients(join(import.meta.dirname, "../.."));

/** Tests start the clients dozens of times, and compiling them takes much of each start. */
export const COMPILE_CACHE = { NODE_COMPILE_CACHE: join(CLIENTS_DIR, "compiled") };

interface SdkRun {
  readonly code: number | string;
  readonly stdout: string;
  readonly stderr: string;
}

export interface SdkOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
}

/** Runs a module that may import a client, as `import { Sandbox } from "e2b"`. */
export function runSdk(
  script: string,
  { env = {}, timeoutMs = 240_000 }: SdkOptions = {},
): Promise<SdkRun> {
  return new Promise((resolve) => {
    const options = {
      cwd: CLIENTS_DIR,
      env: { ...process.env, ...COMPILE_CACHE, ...env },
      timeout: scaled(timeoutMs),
      maxBuffer: 64 * 1_048_576,
    };
    const args = ["--input-type=module", "--eval", script];
    execFile(process.execPath, args, options, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : (error.code ?? error.signal ?? -1), stdout, stderr });
    });
  });
}
