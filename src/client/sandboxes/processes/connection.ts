/** One connection to a process in a sandbox. `RemoteProcess` replaces it when it is lost. */
import { PassThrough } from "node:stream";
import { AppError, NOT_STARTED, UNRESPONSIVE, isAppError } from "../../../domain/core.ts";
import type { AttachmentMessage, AttachmentRequest, Clock } from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import { readJsonLines } from "../../api/json-lines.ts";
import type { LineOf } from "../../api/route-types.ts";

const ROUTE = "POST /v1/sandboxes/{id}/processes/attachment/input";

export interface ProcessDeps {
  readonly client: Client;
  readonly clock: Clock;
}

export type ConnectionEvent = LineOf<typeof ROUTE>;

export interface ProcessConnection {
  readonly events: AsyncIterator<ConnectionEvent, void>;
  sendInput(bytes: Uint8Array): void;
  /** The events end after a `leave`. */
  send(message: Omit<AttachmentMessage, "stdin">): void;
  close(): void;
}

export interface ConnectionRequest {
  readonly sandboxId: string;
  readonly request: AttachmentRequest;
  readonly signal: AbortSignal;
}

/** Whether the failure may be over at a later attempt. */
export function mayPass(error: unknown): boolean {
  if (!isAppError(error)) return true;
  if (error.meta["reason"] === UNRESPONSIVE) return false;
  return error.row.retryable || error.code === "daemon_unreachable";
}

export async function openConnection(
  client: Client,
  { sandboxId, request, signal }: ConnectionRequest,
): Promise<ProcessConnection> {
  // The input's window bounds what waits here. A failure of the request also ends its response.
  const body = new PassThrough().on("error", () => undefined);
  const writeLine = (line: object) => body.write(`${JSON.stringify(line)}\n`);
  writeLine(request);
  try {
    const call = { params: { id: sandboxId }, stream: body, silenceMs: 0, signal };
    const response = await client.stream(ROUTE, call);
    return {
      events: readJsonLines(response),
      sendInput(bytes) {
        writeLine({ stdin: bytes.length });
        body.write(bytes);
      },
      send(message) {
        writeLine(message);
        if (message.leave) body.end();
      },
      close() {
        response.destroy();
        body.destroy();
      },
    };
  } catch (error) {
    body.destroy();
    if (body.readableDidRead || !isAppError(error, "daemon_unreachable")) throw error;
    const meta = { ...error.meta, reason: NOT_STARTED };
    throw new AppError(error.code, error.message, { cause: error.cause, meta });
  }
}
