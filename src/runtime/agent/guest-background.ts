/** Starts a program beside a template's idle main process, and polls until it is ready. */
import { AppError, untilAborted, type Clock, type GuestSpec } from "../../domain/index.ts";
import { startCommand } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import type { GuestStream } from "./guest-stream.ts";

const PERIOD_MS = 2_000;
const READY_MS = 10 * 60_000;
const SAID_CHARACTERS = 500;

interface BesideDeps {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly onOutput: (bytes: Buffer) => void;
  readonly onStep: (step: string) => void;
}

async function read(stream: GuestStream, onOutput: (bytes: Buffer) => void): Promise<string> {
  const output = stream.output();
  for (;;) {
    const next = await output.next();
    if (next.done !== true) onOutput(next.value.bytes);
    else if (next.value.signal !== 0) return `by signal ${next.value.signal}`;
    else return `with code ${next.value.code}`;
  }
}

/**
 * Resolves when the template's guest is ready.
 * @returns a function that lets the program go on without a reader
 * @throws AppError guest_probe_failed; errors of a start
 */
export async function startBeside(
  connection: AgentConnection,
  { start = {}, env, user = "", workingDir }: GuestSpec,
  { clock, signal, onOutput, onStep }: BesideDeps,
): Promise<() => void> {
  const run = async (text: string) => {
    const argv = ["/bin/sh", "-c", text];
    const command = { argv, env: ["HOSTNAME=sandbox", ...env], user, workingDir };
    return (await startCommand(connection, command, { service: true })).stream;
  };
  let ended = "";
  let leave: () => void = () => undefined;
  if (start.command !== undefined) {
    onStep("running the start command");
    const stream = await run(start.command);
    leave = () => stream.forget();
    read(stream, onOutput).then(
      (how) => {
        ended = `; the start command has ended ${how}`;
        onStep(`the start command has ended ${how}`);
      },
      () => undefined,
    );
  }
  if (start.ready === undefined) return leave;
  onStep("waiting until the ready command succeeds");
  let check: GuestStream | undefined;
  try {
    for (const until = clock.monotonic() + READY_MS; ;) {
      signal.throwIfAborted();
      let output = "";
      check = await run(start.ready);
      const note = (bytes: Buffer) =>
        (output = (output + bytes.toString()).slice(-SAID_CHARACTERS));
      const how = await untilAborted(read(check, note), signal);
      if (how === "with code 0") return leave;
      if (clock.monotonic() + PERIOD_MS > until) {
        const last = output.trim() === "" ? "" : `: ${output.trim()}`;
        const what = `the ready command did not succeed within 10 minutes; it ended ${how}${last}`;
        throw new AppError("guest_probe_failed", `${what}${ended}`);
      }
      await clock.sleep(PERIOD_MS, { signal });
    }
  } catch (error) {
    // After an abort, the guest may run on.
    check?.forget();
    leave();
    throw error;
  }
}
