// Lets the benches use TypeScript: files of test/bench as processes, and others as modules.
import { execFileSync } from "node:child_process";
import { pathToFileURL } from "node:url";
import { execa } from "execa";
import { compileProgram } from "../lib/program.mjs";

/**
 * @param {string[]} [flags] of Node.js
 * @returns the parsed JSON of its last line of output
 */
export async function runTypeScript(file, args, flags = []) {
  const command = [...flags, await compileProgram(`test/bench/${file}`), ...args];
  const out = execFileSync(process.execPath, command.map(String), { encoding: "utf8" });
  return JSON.parse(out.trim().split("\n").at(-1));
}

/** Like `runTypeScript`, without a result. The bench's other work goes on meanwhile. */
export async function runTypeScriptAside(file, args) {
  await execa(process.execPath, [await compileProgram(`test/bench/${file}`), ...args.map(String)]);
}

/** @param path from the project's folder */
export const importTypeScript = async (path) =>
  import(pathToFileURL(await compileProgram(path)).href);
