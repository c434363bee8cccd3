/**
 * Lets a worker read and write both bodies of a folder's request. Waking the main thread for each
 * message would cost more than all other work of the daemon.
 */
import { type OnReadOpts, Socket, type SocketConstructorOpts } from "node:net";
import { ChunkedReader, toChunk } from "../../../system/chunked-body.ts";
import { type AttachFolder, MessageRelay } from "../../../system/message-relay.ts";
import { duplicateOrThrow } from "../../../system/threads/lent-connection.ts";

const READ_BYTES = 65_536;

/** Ends with the link, the client or the signal. @throws Error if the response cannot be ended properly */
export async function relayOnConnection(
  descriptor: number,
  attach: AttachFolder,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted();
  const [buffer, body] = [Buffer.allocUnsafeSlow(READ_BYTES), new ChunkedReader()];
  const callback = (length: number): boolean => {
    try {
      for (const bytes of body.read(buffer.subarray(0, length))) relay.passResponses(bytes);
      if (body.isEnded) relay.link.close();
    } catch (error) {
      socket.destroy(error as Error);
    }
    return true;
  };
  const options: SocketConstructorOpts & { onread: OnReadOpts } = {
    fd: duplicateOrThrow(descriptor),
    // The main thread still writes the response's end.
    allowHalfOpen: true,
    onread: { buffer, callback },
  };
  const socket = new Socket(options);
  let relay: MessageRelay;
  try {
    relay = new MessageRelay(attach, {
      write: (requests) => void socket.write(Buffer.concat(toChunk(requests))),
      queuedBytes: () => socket.writableLength,
      pause: () => void socket.pause(),
      resume: () => void socket.resume(),
    });
    const close = () => relay.link.close();
    socket.on("error", close).on("end", close);
    signal.addEventListener("abort", close);
    await relay.link.closed;
    if (socket.destroyed || socket.writableLength > 0) throw new Error("a message is cut off");
  } finally {
    socket.destroy();
  }
}
