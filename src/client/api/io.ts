/** The surroundings of the client commands, passed in so that tests can replace them. */
import type { Clock } from "../../domain/index.ts";
import type { Output } from "./plain-text.ts";

export interface CliTerminal {
  size(): { columns: number; rows: number };
  /** Returns a function that removes the listener. */
  onResize(call: () => void): () => void;
  /** Passes every key on, also Ctrl-C. Returns a function that restores the terminal's mode. */
  raw(): () => void;
}

/** Ends the command with this exit code, without a message. */
export class ExitCode extends Error {
  readonly code: number;

  constructor(code: number) {
    super(`exit code ${code}`);
    this.code = code;
  }
}

export interface CliIo {
  /** Prints results to standard output, with control characters escaped. */
  readonly out: (output: Output) => void;
  /** Prints progress, hints and errors to standard error in the same way. */
  readonly err: (output: Output) => void;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Whether `err` is a terminal, on which progress is drawn in place. */
  readonly isTty: boolean;
  /**
   * Whether standard output is a pipe or file of its own: no terminal, and not where `err` writes.
   */
  readonly isOutputApart?: boolean;
  /** Whether standard output is a terminal. Scripts get the longer formats, whose columns never move. */
  readonly isOutputTty?: boolean;
  /** Columns of the terminal; 0 without one. */
  readonly columns: number;
  /** Reads all of standard input, for `--registry-password-stdin`, up to a limit. */
  readStdin(maxBytes?: number): Promise<string>;
  /** Standard input as a stream, for `import -`. */
  stdin(): AsyncIterable<Uint8Array>;
  /** Writes exact bytes to standard output or error. Resolves when the stream accepts more. */
  write(bytes: Uint8Array, to?: "stderr"): Promise<void>;
  /** The terminal on standard input; absent without one. */
  readonly terminal?: CliTerminal;
  /** Aborts on Ctrl-C. */
  readonly interrupted: AbortSignal;
  /**
   * Catches the signals that would end this process, and passes on their numbers. Returns a
   * function that removes the listener.
   */
  catchSignals?(listener: (signal: number) => void): () => void;
  readonly clock: Clock;
}

export const wantsColor = (io: CliIo): boolean =>
  io.isTty && (io.env["NO_COLOR"] ?? "") === "" && io.env["TERM"] !== "dumb";
