/**
 * Makes work fail from one of its steps on. A step is a change of a file, or a command to QEMU.
 * After a `kill` no step has any effect, so files and VMs are left as by a daemon that has died.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { MessagePort } from "node:worker_threads";
import { Qmp } from "../../src/runtime/qemu/qmp.ts";

export type Fault = "kill" | "full disk";
type Methods = Record<string, (...input: unknown[]) => Promise<unknown>>;

interface Run {
  readonly fault: Fault;
  left: number;
}

const current = new AsyncLocalStorage<Run>();

function intercept(target: object, names: readonly string[], needsSpace: boolean): void {
  for (const name of names) {
    const real = (target as Methods)[name]!;
    (target as Methods)[name] = async function (this: unknown, ...input) {
      const run = current.getStore();
      const isStep =
        run !== undefined &&
        (needsSpace || run.fault === "kill") &&
        !/^(x-)?query-/.test(name === "execute" ? String(input[0]) : "");
      if (!isStep || run.left-- > 0) return real.apply(this, input);
      // The first write that fails gets half of its bytes to the disk.
      if (name === "write" && run.left === -1)
        await real.call(this, input[0], input[1], Number(input[2]) >> 1, input[3]);
      throw Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC" });
    };
  }
}

/** The driver's workers run in this thread, but behind messages, which carry no context. */
function followCalls(): void {
  const runs: (Run | undefined)[] = [];
  const port = MessagePort.prototype as unknown as Record<string, (...input: unknown[]) => unknown>;
  const [post, on] = [port["postMessage"]!, port["on"]!];
  const isCall = (message: unknown): message is unknown[] =>
    Array.isArray(message) && message[0] === "call";
  port["postMessage"] = function (message, ...rest) {
    const sent = isCall(message) ? [...message, runs.push(current.getStore()) - 1] : message;
    return post.call(this, sent, ...rest);
  };
  port["on"] = function (event, listener) {
    const hear = listener as (message: unknown) => void;
    const inContext = (message: unknown) => {
      const run = isCall(message) ? runs[Number(message.at(-1))] : undefined;
      return run === undefined ? hear(message) : current.run(run, hear, message);
    };
    return on.call(this, event, event === "message" ? inContext : listener);
  };
}

/** For a test file with a process of its own. */
export async function interceptSteps(): Promise<void> {
  const file = await fs.open(import.meta.filename);
  await file.close();
  const handle = Object.getPrototypeOf(file) as object;
  intercept(fs, ["mkdir", "link", "rename", "writeFile"], true);
  intercept(handle, ["write", "writeFile", "appendFile", "sync"], true);
  intercept(handle, ["truncate"], false);
  intercept(fs, ["rm"], false);
  intercept(Qmp.prototype, ["execute"], false);
  syncBuiltinESMExports();
  followCalls();
}

/** @returns false if the work has ended before that step */
export async function failAtStep(
  fault: Fault,
  step: number,
  work: () => Promise<unknown>,
): Promise<boolean> {
  const run = { fault, left: step };
  await current.run(run, work).catch((error: unknown) => {
    if (run.left >= 0) throw error;
  });
  const hasFailed = run.left < 0;
  // Timers that the work has started keep its context.
  run.left = Infinity;
  return hasFailed;
}
