/** Compiles and controls test/fixtures/confinement/probe.c, which stands in for a confined program. */
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import type { Duplex } from "node:stream";
import { getSystemErrorName } from "node:util";
import { expect } from "vitest";

const SOURCE = join(import.meta.dirname, "../fixtures/confinement/probe.c");

/** A static probe makes its system calls itself. A dynamic probe gets QEMU's preloaded library. */
const LINKING = {
  static: ["musl-gcc", "-static"],
  musl: ["musl-gcc", "-rdynamic"],
  glibc: ["gcc", "-rdynamic"],
} as const;

export function compileProbe(
  path: string,
  linking: keyof typeof LINKING,
  ...sources: string[]
): void {
  const [compiler, ...flags] = LINKING[linking];
  mkdirSync(dirname(path), { recursive: true });
  execFileSync(compiler, [...flags, "-o", path, SOURCE, ...sources]);
}

/** Returns the numbers of this architecture's system calls by their names. */
function readCallNumbers(): Record<string, string> {
  const options = { input: "#include <sys/syscall.h>", encoding: "utf8" } as const;
  const macros = execFileSync("musl-gcc", ["-E", "-dM", "-"], options);
  return Object.fromEntries(
    [...macros.matchAll(/ SYS_(\w+) (\d+)/g)].map(([, name, number]) => [name!, number!]),
  );
}

let numbers: Record<string, string> | undefined;

/** Writes the action for a system call, which is given as its name or number and its arguments. */
export const call = (text: string): string =>
  `call ${text.replace(/\w+/, (name) => (numbers ??= readCallNumbers())[name] ?? name)}`;

/** @param readLog says why the probe has ended */
export function controlProbe(channel: Duplex, readLog: () => string) {
  const lines = createInterface({ input: channel })[Symbol.asyncIterator]();
  /** Has the probe try actions, and gives each result by its action. */
  const attempt = async (...actions: string[]) => {
    const results: Record<string, string> = {};
    for (const action of actions) {
      channel.write(`${action}\n`);
      const line = await lines.next();
      if (line.done === true) throw new Error(`the probe has ended at "${action}": ${readLog()}`);
      results[action] = line.value === "0" ? "ok" : getSystemErrorName(-Number(line.value));
    }
    return results;
  };
  const expectAll = async (result: string, ...actions: string[]) =>
    expect(await attempt(...actions)).toEqual(
      Object.fromEntries(actions.map((action) => [action, result])),
    );
  return { attempt, expectAll };
}
