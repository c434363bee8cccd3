/** Small operations on the proxy's connections. */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { Clock } from "../../domain/index.ts";

/** A sender of single bytes would otherwise have its bytes parsed thousands of times. */
const MAX_READS = 256;

/** Its `close` follows, on which all cleaning up depends. */
export const ignoreError = (): void => undefined;

/**
 * Reads until `parse` has a result, and puts the bytes back.
 * @returns undefined when the connection ends, or the time is over
 */
export function peek<T>(
  socket: Socket,
  clock: Clock,
  timeoutMs: number,
  parse: (bytes: Buffer) => T | undefined,
): Promise<T | undefined> {
  return new Promise((resolve) => {
    let [bytes, reads] = [Buffer.alloc(0), 0];
    const finish = (result?: T) => {
      timer.cancel();
      socket.pause().off("data", take).off("end", giveUp).off("close", giveUp);
      if (bytes.length > 0 && !socket.readableEnded) socket.unshift(bytes);
      resolve(result);
    };
    const giveUp = () => finish();
    const take = (chunk: Buffer) => {
      bytes = Buffer.concat([bytes, chunk]);
      const result = parse(bytes);
      if (result !== undefined || ++reads === MAX_READS) finish(result);
    };
    const timer = clock.after(timeoutMs, giveUp);
    socket.on("data", take).on("end", giveUp).on("close", giveUp).resume();
  });
}

/** Passes bytes and ends both ways. A side that breaks off destroys the other. */
export function splice(
  guest: Duplex,
  server: Duplex,
  toGuest?: { input: Duplex; output: Duplex },
): void {
  for (const [from, to] of [
    [guest, server],
    [server, guest],
  ] as const) {
    const onClose = () => (from.readableEnded && from.writableFinished) || to.destroy();
    if (from.destroyed) onClose();
    else from.on("error", ignoreError).once("close", onClose);
  }
  guest.pipe(server);
  server.pipe(toGuest?.input ?? guest);
  toGuest?.output.pipe(guest);
}
