/** Runs kubectl, helm and other programs, and waits for conditions. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { errorText } from "../../src/domain/index.ts";
import { scaled } from "../support/time-scale.ts";

export const ROOT = join(import.meta.dirname, "../..");
export const CHART = join(ROOT, "deploy/helm/templatecenter");
const LIMIT_MS = scaled(240_000);

/** Returns the output. A failure's message has the program's error output. */
export function run(program: string, args: string[], input = ""): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { timeout: LIMIT_MS, maxBuffer: 2 ** 26 };
    const child = execFile(program, args, options, (error, stdout) =>
      error === null ? resolve(stdout.trim()) : reject(new Error(error.message + stdout)),
    );
    // A program need not read its input.
    child.stdin!.on("error", () => undefined).end(input);
  });
}

export const kubectl = (...args: string[]) => run("kubectl", args);

/** Runs a command of helm with these values. */
export const helm = (args: string[], values: object = {}) =>
  run("helm", [...args, "--values=-"], JSON.stringify(values));

export const create = (...items: object[]) =>
  run("kubectl", ["create", "-f-"], JSON.stringify({ apiVersion: "v1", kind: "List", items }));

/** Repeats the check until it neither throws nor returns false or undefined. */
export async function waitFor<T>(
  what: string,
  check: () => Promise<T | false | undefined>,
): Promise<T> {
  let problem = "";
  for (const until = performance.now() + LIMIT_MS; performance.now() < until; await sleep(500)) {
    try {
      const result = await check();
      if (result !== false && result !== undefined) return result;
    } catch (error) {
      problem = `: ${errorText(error)}`;
    }
  }
  throw new Error(`waited in vain for ${what}${problem}`);
}

let began = performance.now();

export function done(what: string): void {
  console.log(`kubernetes: ${what} (${((performance.now() - began) / 1_000).toFixed(1)} s)`);
  began = performance.now();
}
