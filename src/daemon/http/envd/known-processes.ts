/** The processes of one sandbox that were started through envd's protocol. */
import {
  type Clock,
  type GuestAccess,
  type GuestProcess,
  type ProcessEnd,
} from "../../../domain/index.ts";
import { RpcError } from "./errors.ts";
import { noteSchema, type Input, type ProcessNote, type Selector } from "./messages.ts";

/** Time for which the exit status of a process can still be requested. */
const ENDED_MS = 30_000;
/** Input that may wait for a process which does not read. */
const INPUT_BYTES = 32 * 1_048_576;

export interface KnownProcess {
  readonly process: GuestProcess;
  readonly note: ProcessNote;
  /** Set when its input was closed. */
  isClosed: boolean;
  inputBytes: number;
  end?: ProcessEnd;
}

export class KnownProcesses {
  readonly #clock: Clock;
  readonly #known = new Map<number, KnownProcess>();

  private constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Also finds those from before a restart of the daemon. */
  static async of(access: GuestAccess, clock: Clock): Promise<KnownProcesses> {
    const all = new KnownProcesses(clock);
    for (const process of await access.processes()) {
      const note = noteSchema.safeParse(process.note);
      if (note.success) all.add(process, note.data);
    }
    return all;
  }

  add(process: GuestProcess, note: ProcessNote): KnownProcess {
    const known: KnownProcess = { process, note, isClosed: false, inputBytes: 0 };
    const { pid } = process;
    this.#known.set(pid, known);
    const forget = () => {
      if (this.#known.get(pid) === known) this.#known.delete(pid);
    };
    void process.ended.then((end) => {
      if (end === undefined) return forget();
      known.end = end;
      this.#clock.after(ENDED_MS, forget);
    });
    return known;
  }

  running(): KnownProcess[] {
    return [...this.#known.values()].filter(({ end }) => end === undefined);
  }

  /** @throws RpcError not_found */
  find(wanted: Selector, { ended = false } = {}): KnownProcess {
    const all = [...this.#known.values()].reverse();
    const isIt = ({ process, note }: KnownProcess): boolean =>
      wanted.pid == null
        ? wanted.tag != null && note.tag === wanted.tag
        : process.pid === wanted.pid;
    const found =
      all.find((knownProcess) => knownProcess.end === undefined && isIt(knownProcess)) ??
      (ended ? all.find(isIt) : undefined);
    if (found !== undefined) return found;
    const name = wanted.pid == null ? `tag ${wanted.tag ?? ""}` : `pid ${wanted.pid}`;
    throw new RpcError("not_found", `process with ${name} not found`);
  }
}

/** Resolves when the process can take more input. @throws RpcError */
export async function sendInput(known: KnownProcess, { stdin, pty }: Input): Promise<void> {
  const { note, process } = known;
  const hasTerminal = note.pty === true;
  const bytes = hasTerminal ? pty : stdin;
  if (bytes == null) {
    const [is, not] = hasTerminal ? ["pty", "stdin"] : ["stdin", "pty"];
    throw new RpcError("invalid_argument", `the process takes ${is} input, not ${not}`);
  }
  if (!hasTerminal && (note.stdin === false || known.isClosed)) {
    throw new RpcError("failed_precondition", "the process has no open stdin");
  }
  if (known.inputBytes > 0 && known.inputBytes + bytes.length > INPUT_BYTES) {
    throw new RpcError("resource_exhausted", "the process does not read its input");
  }
  known.inputBytes += bytes.length;
  try {
    await process.write(bytes);
  } finally {
    known.inputBytes -= bytes.length;
  }
}

/** @throws RpcError failed_precondition for a terminal, whose input is its output too */
export function closeInput(known: KnownProcess): void {
  if (known.note.pty === true) {
    throw new RpcError("failed_precondition", "a terminal has no stdin to close; send \\x04");
  }
  known.isClosed = true;
  known.process.endInput();
}
