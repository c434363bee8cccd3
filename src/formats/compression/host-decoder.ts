/**
 * Decompresses xz and bzip2 with the programs of the host. Node.js has neither format, and the
 * packages that have them are slow, need the whole file in memory, or are no longer maintained.
 */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { pipeline } from "node:stream/promises";
import { AppError } from "../../domain/core.ts";
import { imageError } from "../image-error.ts";

export type HostFormat = "xz" | "bzip2";

const PACKAGES = { xz: "xz-utils (Debian, Ubuntu) or xz", bzip2: "bzip2" } as const;
const BAD = { xz: "bad_xz", bzip2: "bad_bzip2" } as const;
const TRUNCATED = { xz: "truncated_xz", bzip2: "truncated_bzip2" } as const;

/** The highest level of xz needs 65 MiB. A header may demand 4 GiB. */
const MEMORY_LIMIT = "--memlimit-decompress=512MiB";
/** Length of a program's message. */
const MESSAGE_CHARACTERS = 500;

/**
 * @throws AppError image_refused (decoder_missing, bad_xz, truncated_xz, bad_bzip2,
 * truncated_bzip2); errors of the source unchanged
 */
export async function* decodeOnHost(
  format: HostFormat,
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<Buffer> {
  const program = spawn(format, ["-d", "-c"], {
    env: { ...process.env, LC_ALL: "C", XZ_DEFAULTS: MEMORY_LIMIT },
  });
  const ended = waitForExit(program);
  let failure: Error | undefined;
  const fed = pipeline(source, program.stdin).catch((error: unknown) => {
    // The program's own message tells why it no longer reads.
    if (!isClosedPipe(error as Error)) failure = error as Error;
    program.kill();
  });
  try {
    yield* program.stdout as AsyncIterable<Buffer>;
    const output = await ended;
    await fed;
    if (failure !== undefined) throw failure;
    if (output !== undefined) throw failed(format, output);
  } finally {
    program.kill("SIGKILL");
    await fed;
  }
}

const isClosedPipe = ({ code = "" }: NodeJS.ErrnoException): boolean =>
  ["EPIPE", "ECONNRESET", "ERR_STREAM_PREMATURE_CLOSE"].includes(code);

/** Resolves when the program exits: after a failure, with its error output or the spawn error. */
function waitForExit(program: ChildProcessWithoutNullStreams): Promise<string | Error | undefined> {
  let output = "";
  program.stderr.setEncoding("utf8").on("data", (text: string) => {
    output = (output + text).slice(0, MESSAGE_CHARACTERS);
  });
  return new Promise((resolve) => {
    program.on("error", resolve);
    program.on("close", (code) => {
      resolve(code === 0 ? undefined : output.trim() || `exit code ${code ?? "of a signal"}`);
    });
  });
}

function failed(format: HostFormat, output: string | Error): AppError {
  if (output instanceof Error) {
    return imageError(
      "decoder_missing",
      `${format} data needs the program ${format} on this node: install ${PACKAGES[format]}`,
      {},
      output,
    );
  }
  const isCut = /unexpected end|ends unexpectedly/i.test(output);
  const what = isCut ? "ends too early" : "is damaged";
  const reason = isCut ? TRUNCATED[format] : BAD[format];
  return imageError(reason, `the ${format} data ${what}`, {}, new Error(output));
}
