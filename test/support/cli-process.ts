/** Runs the real command line as a process: with input, signals, or on a pseudo-terminal. */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { waitFor } from "./daemon.ts";

export interface CliProcess {
  readonly child: ChildProcessWithoutNullStreams;
  /** Waits until its standard output, or its terminal, shows the text. */
  shows(text: string): Promise<unknown>;
  readonly ended: Promise<{ code: number | null; stdout: string; stderr: string }>;
}

const SIZE = { columns: 120, rows: 30 };

const quote = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

export function startCli(
  main: string,
  args: readonly string[],
  { terminal = false, env = {} } = {},
): CliProcess {
  const line = [process.execPath, main, ...args].map(quote).join(" ");
  const options = { env: { ...process.env, NO_COLOR: "1", SHELL: "/bin/sh", ...env } };
  const child = terminal
    ? spawn(
        "script",
        ["-qec", `stty cols ${SIZE.columns} rows ${SIZE.rows}; exec ${line}`, "/dev/null"],
        options,
      )
    : spawn(process.execPath, [main, ...args], options);
  const output = { stdout: "", stderr: "" };
  child.stdout.setEncoding("utf8").on("data", (text: string) => (output.stdout += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (output.stderr += text));
  child.stdin.on("error", () => undefined);
  return {
    child,
    shows: (text) =>
      waitFor(`"${text}" in the output`, () => {
        const isShown = output.stdout.includes(text);
        if (!isShown && child.exitCode !== null) throw new Error(JSON.stringify(output));
        return isShown;
      }),
    ended: new Promise((resolve) => child.once("close", (code) => resolve({ code, ...output }))),
  };
}

/** Returns the lines that stay on a terminal, without those that were drawn over. */
export const screenLines = (output: string): string[] =>
  output
    .split(/\r+\n/)
    .map((line) => line.split("\r\u001b[2K").at(-1) ?? "")
    .filter((line) => line !== "");
