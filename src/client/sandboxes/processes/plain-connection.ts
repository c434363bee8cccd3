/**
 * A connection to a process by plain requests, which cannot be continued. It serves proxies that
 * buffer requests and pass no WebSockets.
 */
import { PassThrough } from "node:stream";
import { AppError, errorText, isAppError } from "../../../domain/core.ts";
import type { Client } from "../../api/client.ts";
import { readJsonLines } from "../../api/json-lines.ts";
import type { LineOf } from "../../api/route-types.ts";
import type { ConnectionEvent, ConnectionRequest, ProcessConnection } from "./connection.ts";

function openOutput(client: Client, { sandboxId: id, request, signal }: ConnectionRequest) {
  const call = { params: { id }, silenceMs: 0, signal };
  if (request.to === "pid") {
    const params = { id, pid: request.pid };
    return client.stream("GET /v1/sandboxes/{id}/processes/{pid}/output", { ...call, params });
  }
  if (request.to === "key" || request.position !== undefined)
    throw new AppError("driver_unsupported", "only a connection with WebSockets can continue it");
  if (request.to === "main") {
    const headers = { prefer: "return=representation" };
    return client.stream("POST /v1/sandboxes/{id}/main", { ...call, headers });
  }
  const { to, key, position, ...body } = request;
  return client.stream("POST /v1/sandboxes/{id}/processes", { ...call, body });
}

/** @param onInputTaken gets the number of bytes that the process has got */
export async function openPlainConnection(
  client: Client,
  wanted: ConnectionRequest,
  onInputTaken: (bytes: number) => void,
): Promise<ProcessConnection> {
  const response = await openOutput(client, wanted);
  const { sandboxId: id, signal } = wanted;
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
  async function* readEvents(): AsyncGenerator<ConnectionEvent, void> {
    type Line = LineOf<"POST /v1/sandboxes/{id}/main">;
    for await (const { started, ...event } of readJsonLines<Line>(response)) {
      if (started !== undefined) sendInput(started.pid).catch(reportInputError);
      yield { ...event, started: started && { ...started, sandbox_id: id } };
    }
  }
  const close = (): void => {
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
