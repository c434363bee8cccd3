/** Starts the long-running programs of the cluster. They end with the test's PID namespace. */
import { spawn } from "node:child_process";
import { openSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";

export const NODE_ADDRESS = "10.200.0.1";
export const POD_NETWORK = "10.244.0.0/24";
export const SERVICE_NETWORK = "10.96.0.0/24";

export function startService(program: string, ...args: string[]): void {
  const log = openSync(`/var/log/${program}.log`, "a");
  const child = spawn(program, args, { stdio: ["ignore", log, log] });
  child.on("exit", (code, signal) => {
    const lines = readFileSync(`/var/log/${program}.log`, "utf8").slice(-4_000);
    console.error(`${lines}\n${program} has ended with ${code ?? signal}`);
    process.exit(1);
  });
}

/** Writes a file into the test's folder, and returns its path. */
export function writeConfig(name: string, content: string | object): string {
  writeFileSync(name, typeof content === "string" ? content : JSON.stringify(content), {
    mode: 0o600,
  });
  return resolve(name);
}
