/** The host's side of attachments. The agent keeps their state (native/guest/agent/attachments.c). */
import { constants } from "node:os";
import {
  ATTACHMENT,
  AppError,
  type AttachmentEvent,
  type GuestAttachment,
  type GuestProcess,
  type OutputReader,
  type ProcessEnd,
} from "../../domain/index.ts";
import { type AgentConnection, lostConnectionError } from "./agent-connection.ts";
import { REQUEST, encode } from "./frames.ts";
import { GuestError, numberAt } from "./guest-stream.ts";
import { SharedOutput } from "./shared-output.ts";

export const ATTACHMENTS_PROTOCOL = 6;
const FLAG = { hasStartedMain: 1, takesInput: 2 };
const { ENOENT, ESTALE, ERANGE, EALREADY } = constants.errno;

/** Adds the progress of the input to the output. */
class AttachmentEvents implements OutputReader<AttachmentEvent> {
  readonly #output: OutputReader;
  #taken: number;
  #reported: number;
  #next: { readonly result: ReturnType<OutputReader["next"]>; isSettled: boolean } | undefined;
  #wake = (): void => undefined;

  constructor(output: OutputReader, taken: number) {
    this.#output = output;
    this.#taken = this.#reported = taken;
  }

  noteTaken = (bytes: number): void => {
    this.#taken += bytes;
    this.#wake();
  };

  async next(): Promise<IteratorResult<AttachmentEvent, ProcessEnd>> {
    const next = (this.#next ??= this.#readOutput());
    while (!next.isSettled && this.#taken === this.#reported)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    if (this.#taken > this.#reported)
      return { done: false, value: { from: "input", taken: (this.#reported = this.#taken) } };
    this.#next = undefined;
    return next.result;
  }

  leave = (): void => this.#output.leave();

  #readOutput() {
    const next = { result: this.#output.next(), isSettled: false };
    const settle = (): void => {
      next.isSettled = true;
      this.#wake();
    };
    next.result.then(settle, settle);
    return next;
  }
}

type Input = Pick<GuestProcess, "write" | "endInput">;

/**
 * Takes a window of input without waiting. The client's confirmations come behind its input, and a
 * process may read no more until they have made room for its output.
 */
function queueInput(target: Input): Input {
  let last = Promise.resolve(true);
  let queuedBytes = 0;
  return {
    write(input) {
      const bytes = Buffer.from(input);
      queuedBytes += bytes.length;
      last = last.then(() => target.write(bytes)).finally(() => (queuedBytes -= bytes.length));
      return queuedBytes > ATTACHMENT.inputWindowBytes ? last : Promise.resolve(true);
    },
    endInput() {
      if (queuedBytes === 0) target.endInput();
      else void last.then(() => target.endInput());
    },
  };
}

function toAttachError(errno: number): AppError {
  if (errno === EALREADY) return lostConnectionError();
  if (errno === ESTALE)
    return new AppError("not_found", "the sandbox has dropped the command's output");
  if (errno === ERANGE)
    return new AppError("not_found", "the sandbox has returned to an earlier state");
  return new AppError("too_many_requests", "the sandbox has no room for another attachment");
}

/**
 * @param processStream the process to attach to if the key is new; 0 for none
 * @returns undefined if the agent knows neither the key nor the process
 */
export async function openAttachment(
  connection: AgentConnection,
  { key, position, processStream }: { key: string; position: number; processStream: number },
): Promise<GuestAttachment | undefined> {
  const id = Buffer.from(key, "hex");
  const stream = connection.open(REQUEST.attach, id, BigInt(position), processStream);
  // The credit travels with the request.
  const output = new SharedOutput(stream).read();
  const facts = await stream.started.catch((error: unknown) => {
    if (!(error instanceof GuestError)) throw error;
    if (error.errno !== ENOENT) throw toAttachError(error.errno);
  });
  if (facts === undefined) return undefined;
  const readPosition = (at: number) => numberAt(facts, at) + numberAt(facts, at + 4) * 2 ** 32;
  const inputTaken = readPosition(16);
  const leave = (): void => {
    stream.drop();
    output.leave();
  };
  const next: OutputReader["next"] = async () => {
    const result = await output.next();
    // The agent also ends the stream when another connection takes the attachment.
    if (result.done === true && (await stream.over)?.error !== 0) throw lostConnectionError();
    return result;
  };
  const events = new AttachmentEvents({ next, leave }, inputTaken);
  stream.onTaken = events.noteTaken;
  return {
    pid: numberAt(facts, 0),
    hasStartedMain: (numberAt(facts, 4) & FLAG.hasStartedMain) !== 0,
    takesInput: (numberAt(facts, 4) & FLAG.takesInput) !== 0,
    position: readPosition(8),
    inputTaken,
    events,
    ...queueInput(stream),
    confirm(to) {
      if (!stream.isOver) connection.send(REQUEST.confirm, stream.id, encode(BigInt(to)));
    },
    release() {
      connection.send(REQUEST.release, 0, id);
      return Promise.resolve(connection.isOpen);
    },
  };
}

/** For the agents of earlier releases, whose attachments end with their connection. */
function attachUnkept(process: GuestProcess): GuestAttachment {
  const events = new AttachmentEvents(process.output(), 0);
  const input = queueInput({
    write: (bytes) => process.write(bytes).finally(() => events.noteTaken(bytes.length)),
    endInput: () => process.endInput(),
  });
  const facts = { pid: process.pid, position: undefined, inputTaken: 0 };
  return {
    ...facts,
    events,
    ...input,
    confirm: () => undefined,
    release: () => Promise.resolve(true),
  };
}

export async function attachProcess(
  connection: AgentConnection,
  process: GuestProcess,
  wanted: { readonly key: string; readonly processStream: number },
): Promise<GuestAttachment> {
  if (connection.protocol < ATTACHMENTS_PROTOCOL) return attachUnkept(process);
  const attachment = await openAttachment(connection, { ...wanted, position: 0 });
  if (attachment !== undefined) return attachment;
  throw new AppError("not_found", `process ${process.pid} has ended`);
}
