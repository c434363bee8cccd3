/** The executable: the service and its client in one. */
import { once, setMaxListeners } from "node:events";
import { fstatSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { isatty } from "node:tty";
import { findConcurrency } from "../domain/core.ts";
import { usableCores } from "../system/processes/own-limits.ts";
import { CUBE_NAME } from "./cubemastercli/arguments.ts";
import type { CliIo } from "../client/api/io.ts";
import { formatError, unexpectedText } from "./kit/error-text.ts";
import { catchSignals, openTerminal } from "./kit/terminal.ts";
import { registerLocal } from "./host/local.ts";
import { toCommandLine } from "./request-commands/command-line.ts";
import { runCli } from "./run.ts";
import { createPrinter } from "../client/api/plain-text.ts";
import { realClock } from "../system/clock.ts";
import { realRandom } from "../system/random.ts";
import { readText } from "../system/text-file.ts";

// A shared emitter may have a listener for each request under way.
setMaxListeners(1_000);

const manifest = JSON.parse(
  readFileSync(new URL("../../package.json", import.meta.url), "utf8"),
) as { version: string };
const ports = { clock: realClock, random: realRandom, version: manifest.version, toCommandLine };
const argv = process.argv.slice(2);
const interrupted = new AbortController();
// The daemon stops by its own rules; a client command is interrupted.
const isService =
  argv[0] === "daemon" && /^(-|$)/.test(argv[1] ?? "") && !argv.includes("--detach");
if (!isService) process.once("SIGINT", () => interrupted.abort());
// libuv reads this variable at the first use of its threads.
if (isService) {
  process.env["UV_THREADPOOL_SIZE"] ??= String(findConcurrency(usableCores()).poolThreads);
}
const out = createPrinter((text) => process.stdout.write(text));
const err = createPrinter((text) => process.stderr.write(text));
const EXIT_OUTPUT = 1;
/** As the shell has it for whoever is ended by SIGPIPE. */
const EXIT_NO_READER = 141;
// The service lives on without its output, also what threads and libraries write; a command whose
// output nobody gets has failed.
process.stderr.on("error", () => undefined);
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (isService) return;
  if (error.code === "EPIPE") process.exit(EXIT_NO_READER);
  err(`error: the output cannot be written: ${formatError(error)}\n`);
  process.exit(EXIT_OUTPUT);
});
// A command's rejected promise that nobody waits for. The service handles its own.
for (const event of ["uncaughtException", "unhandledRejection"] as const) {
  process.on(event, (error: unknown) => {
    if (process.listenerCount(event) > 1) return;
    err(`error: ${unexpectedText(error)}\n`);
    process.exit(EXIT_OUTPUT);
  });
}
/** Reports whether standard output is a pipe or file of its own. */
function isOutputApart(): boolean {
  if (process.stdout.isTTY) return false;
  const [out, err] = [1, 2].map((file) => fstatSync(file));
  return out?.dev !== err?.dev || out?.ino !== err?.ino;
}
/** By a link, or by what a wrapper passes on with `exec -a`. */
const calledAs = [process.argv[1], process.argv0].map((path = "") => basename(path));
const io: CliIo = {
  out,
  err,
  env: process.env,
  isTty: process.stderr.isTTY,
  get isOutputApart() {
    return isOutputApart();
  },
  get isOutputTty() {
    return process.stdout.isTTY;
  },
  columns: process.stderr.isTTY ? process.stderr.columns : 0,
  readStdin: (maxBytes) => readText(process.stdin, "standard input", maxBytes),
  stdin: () => process.stdin,
  write: async (bytes, to) => {
    const stream = to === undefined ? process.stdout : process.stderr;
    if (!stream.write(bytes)) await once(stream, "drain");
  },
  // `process.stdin` would load the stream classes of files or pipes.
  ...(isatty(0) ? { terminal: openTerminal() } : {}),
  interrupted: interrupted.signal,
  catchSignals,
  clock: realClock,
};
// A command that runs out of work without a result has failed.
process.once("beforeExit", () => (process.exitCode ??= EXIT_OUTPUT));
void runCli(argv, io, {
  version: ports.version,
  calledAs: calledAs.find((name) => name === CUBE_NAME) ?? "templatecenter",
  extraCommands: (program, only) => registerLocal(program, io, ports, only),
}).then((code) => {
  // Output to a pipe is asynchronous: leave when it is out.
  process.exitCode = code;
  if (process.stdout.writableLength > 0) process.stdout.once("drain", () => process.exit(code));
  else process.exit(code);
});
