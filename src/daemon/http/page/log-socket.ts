/** Sends a sandbox's log over a WebSocket while it grows. */
import type { WebSocket } from "ws";
import { LOG_HEADERS } from "../../../domain/index.ts";
import type { SandboxApi, Visitor } from "./sandbox-api.ts";
import { readApiError, sendBytes, sendMessage } from "./socket-messages.ts";

/** A large log would keep the browser busy with lines that it does not keep. */
const MAX_LINES = 10_000;

interface LogSocketDeps {
  readonly api: SandboxApi;
  readonly plan: Visitor & { readonly sandboxId: string };
  readonly socket: WebSocket;
}

/** Resolves when the log has ended, or its reader has disconnected. */
export async function serveLog({ api, plan, socket }: LogSocketDeps): Promise<void> {
  const left = new AbortController();
  socket.once("close", () => left.abort());
  const { caller, from, sandboxId } = plan;
  const call = { caller, from, path: `/log?follow=true&tail=${MAX_LINES}`, signal: left.signal };
  const response = await api.send(sandboxId, call);
  if (response.ok && response.body !== null) {
    if (Number(response.headers.get(LOG_HEADERS.start)) > 0) sendMessage(socket, { isCut: true });
    const reader = response.body.getReader();
    left.signal.addEventListener("abort", () => void reader.cancel().catch(() => undefined));
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      await sendBytes(socket, part.value as Uint8Array);
    }
    sendMessage(socket, { ended: true });
  } else sendMessage(socket, { error: await readApiError(response) });
  socket.close();
}
