/** Sends bytes and messages over a WebSocket, and reads errors of the API. */
import type { WebSocket } from "ws";
import { errorText } from "../../../domain/index.ts";

/** Resolves when the bytes were given to the network, so that a slow reader is waited for. */
export const sendBytes = (socket: WebSocket, bytes: Uint8Array): Promise<void> =>
  new Promise((resolve) => socket.send(bytes, { binary: true }, () => resolve()));

export const sendMessage = (socket: WebSocket, message: object): void => {
  if (socket.readyState === socket.OPEN) socket.send(JSON.stringify(message));
};

/** Reads the code and the message of an error response of the API. */
export async function readApiError(response: Response): Promise<{ code: string; detail: string }> {
  try {
    const { code, detail } = (await response.json()) as { code?: unknown; detail?: unknown };
    return { code: String(code), detail: String(detail) };
  } catch (error) {
    return { code: "internal", detail: errorText(error) };
  }
}
