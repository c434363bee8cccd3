/** Runs the program of a step, and passes its output on line by line. */
import {
  AppError,
  type GuestAccess,
  type GuestCommand,
  type ProcessEnd,
} from "../../../domain/index.ts";

/** Lines of output that an error repeats. */
const LAST_LINES = 10;
const LINE_CHARACTERS = 2_000;

export interface StepLog {
  readonly say: (line: string) => void;
  /** Resolves when the lines are stored. A program that writes faster waits. */
  readonly flush: () => Promise<void>;
}

/** Splits bytes of two streams into lines, each stream by itself. */
class Lines {
  readonly #say: (line: string) => void;
  readonly #partial = { stdout: "", stderr: "" };
  readonly #decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };

  constructor(say: (line: string) => void) {
    this.#say = say;
  }

  take(from: "stdout" | "stderr", bytes: Uint8Array): void {
    const text = this.#partial[from] + this.#decoders[from].decode(bytes, { stream: true });
    const lines = text.split(/\r?\n/);
    const rest = lines.pop() ?? "";
    this.#partial[from] =
      rest.length > LINE_CHARACTERS ? `[line cut] ${rest.slice(-LINE_CHARACTERS)}` : rest;
    for (const line of lines) this.#emit(line);
  }

  end(): void {
    for (const rest of Object.values(this.#partial)) this.#emit(rest);
  }

  #emit(line: string): void {
    // Progress bars write over their line.
    const visible = line.split("\r").findLast((part) => part !== "") ?? "";
    if (visible.trim() !== "") this.#say(visible);
  }
}

const describeExit = ({ code, signal }: ProcessEnd): string =>
  signal === 0 ? `with code ${code}` : `by signal ${signal}`;

/**
 * Resolves when the program has exited with 0.
 * @throws AppError build_step_failed with its code and last lines; errors of its start
 */
export async function runCommand(
  access: GuestAccess,
  command: Omit<GuestCommand, "hasInput"> & { readonly input?: string | undefined },
  log: StepLog,
): Promise<void> {
  const { input, ...rest } = command;
  const process = await access.start({ ...rest, hasInput: input !== undefined });
  const output = process.output();
  if (input !== undefined) {
    void process.write(Buffer.from(input)).then(
      () => process.endInput(),
      () => undefined,
    );
  }
  const last: string[] = [];
  const lines = new Lines((line) => {
    log.say(line);
    last.push(line);
    if (last.length > LAST_LINES) last.shift();
  });
  for (;;) {
    const next = await output.next();
    if (next.done !== true) {
      lines.take(next.value.from, next.value.bytes);
      await log.flush();
      continue;
    }
    lines.end();
    const { code, signal } = next.value;
    if (code === 0 && signal === 0) return;
    const said = last.length === 0 ? " without output" : `:\n${last.join("\n")}`;
    throw new AppError(
      "build_step_failed",
      `the command ended ${describeExit(next.value)}${said}`,
      {
        meta: { exit_code: code, signal, output: last },
      },
    );
  }
}

/**
 * Kills the processes that a step has left running, as the exit of a container would. Images
 * without a shell have started nothing that could keep running.
 */
export async function endOthers(access: GuestAccess): Promise<void> {
  const argv = ["/bin/sh", "-c", "kill -9 -1"];
  const process = await access
    .start({ argv, env: [], user: "", workingDir: "/" })
    .catch(() => undefined);
  await process?.ended;
}
