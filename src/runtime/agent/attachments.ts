/** The host's side of attachments. The agent keeps their state (native/guest/agent/attachments.c). */
import { constants } from "node:os";
import {
  AppError,
  AttachmentEvents,
  type GuestAttachment,
  type GuestProcess,
  type OutputReader,
  queueInput,
} from "../../domain/index.ts";
import { type AgentConnection, lostConnectionError } from "./agent-connection.ts";
import { REQUEST, encode } from "./frames.ts";
import { GuestError, numberAt } from "./guest-stream.ts";
import { SharedOutput } from "./shared-output.ts";
import { agentCan, attachUnkept } from "../old-guests/index.ts";

const FLAG = { hasStartedMain: 1, takesInput: 2 };
const { ENOENT, ESTALE, ERANGE, EALREADY } = constants.errno;

function toAttachError(errno: number): AppError {
  if (errno === EALREADY) return lostConnectionError();
  if (errno === ESTALE)
    return new AppError("not_found", "the sandbox has dropped the command's output");
  if (errno === ERANGE)
    return new AppError(
      "not_found",
      "the command has returned to an earlier state, as after a rollback",
    );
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

export async function attachProcess(
  connection: AgentConnection,
  process: GuestProcess,
  wanted: { readonly key: string; readonly processStream: number },
): Promise<GuestAttachment> {
  if (!agentCan(connection, "keepAttachments")) return attachUnkept(process);
  const attachment = await openAttachment(connection, { ...wanted, position: 0 });
  if (attachment !== undefined) return attachment;
  throw new AppError("not_found", `process ${process.pid} has ended`);
}
