/**
 * A connection to a process by plain requests, which cannot be continued. It serves daemons of 0.4.0
 * or earlier, and proxies that buffer requests and pass no WebSockets.
 */
import { PassThrough } from "node:stream";
import { AppError, errorText, isAppError } from "../../../domain/core.ts";
import type { Client } from "../../api/client.ts";
import { readJsonLines } from "../../api/json-lines.ts";
import type { LineOf } from "../../api/route-types.ts";
import type {
  ConnectionEvent,
  ConnectionRequest,
  ProcessConnection,
  ProcessDeps,
} from "./connection.ts";
import { killProcess } from "./kill.ts";

/** An earlier daemon takes the route of attachments for the input of a process. */
export const lacksAttachments = (error: unknown): boolean =>
  isAppError(error, "config_invalid") ||
  (isAppError(error, "invalid_request") && error.message.includes("named by its number"));

function openOutput(client: Client, { sandboxId: id, request, signal }: ConnectionRequest) {
  const call = { params: { id }, silenceMs: 0, signal };
  if (request.to === "pid") {
    const params = { id, pid: request.pid };
    return client.stream("GET /v1/sandboxes/{id}/processes/{pid}/output", { ...call, params });
  }
  if (request.to === "key" || request.position !== undefined)
    throw new AppError(
      "driver_unsupported",
      "only a current daemon with WebSockets can continue it",
    );
  if (request.to === "main") {
    const headers = { prefer: "return=representation" };
    return client.stream("POST /v1/sandboxes/{id}/main", { ...call, headers });
  }
  const { to, key, position, timeout_s, ...body } = request;
  return client.stream("POST /v1/sandboxes/{id}/processes", { ...call, body });
}

/** @param onInputTaken gets the number of bytes that the process has got */
export async function openPlainConnection(
  deps: ProcessDeps,
  wanted: ConnectionRequest,
  onInputTaken: (bytes: number) => void,
): Promise<ProcessConnection> {
  const { client, clock } = deps;
  const response = await openOutput(client, wanted);
  const { sandboxId: id, request, signal } = wanted;
  const input = new PassThrough({ highWaterMark: 1_048_576 });
  // Short requests pass every proxy, and the client repeats those that are refused.
  const sendInput = async (pid: number): Promise<void> => {
    const send = (stream: Uint8Array, end: boolean) =>
      client.call("POST /v1/sandboxes/{id}/processes/{pid}/input", {
        params: { id, pid },
        query: { end },
        stream,
        signal,
        silenceMs: 0,
      });
    let taken = 0;
    for await (const bytes of input as AsyncIterable<Buffer>) {
      await send(bytes, false);
      onInputTaken((taken += bytes.length));
    }
    await send(new Uint8Array(), true);
  };
  const reportInputError = (cause: unknown): void => {
    // The command may exit before its input ends, and a main command ends its sandbox.
    if (isAppError(cause, "not_found") || isAppError(cause, "sandbox_not_found")) return;
    if (response.complete) return;
    const text = `the command's input was not delivered: ${errorText(cause)}`;
    response.destroy(new AppError("sandbox_unavailable", text, { cause }));
  };
  // An earlier daemon knows no `timeout_s`.
  const timeout: { timer?: { cancel(): void }; isExceeded?: boolean } = {};
  const enforceTimeout = (pid: number): void => {
    if (request.to !== "command" || request.timeout_s === undefined) return;
    timeout.timer = clock.after(request.timeout_s * 1_000, () => {
      timeout.isExceeded = true;
      killProcess(deps, { id, pid }, signal).catch((error: unknown) => {
        if (!isAppError(error, "not_found")) response.destroy(error as Error);
      });
    });
  };
  async function* readEvents(): AsyncGenerator<ConnectionEvent, void> {
    type Line = LineOf<"POST /v1/sandboxes/{id}/main">;
    for await (const { started, ...event } of readJsonLines<Line>(response)) {
      if (started !== undefined) {
        sendInput(started.pid).catch(reportInputError);
        enforceTimeout(started.pid);
      }
      if (event.exited?.signal) event.exited.timed_out = timeout.isExceeded;
      yield { ...event, started: started && { ...started, sandbox_id: id } };
    }
  }
  const close = (): void => {
    timeout.timer?.cancel();
    response.destroy();
    input.destroy();
  };
  return {
    events: readEvents(),
    sendInput: (bytes) => void input.write(bytes),
    send({ stdin_end, leave }) {
      if (stdin_end) input.end();
      if (leave) close();
    },
    close,
  };
}
