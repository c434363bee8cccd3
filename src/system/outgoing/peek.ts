/** Looks at the first bytes of a connection without consuming them. */
import type { Socket } from "node:net";
import type { Clock } from "../../domain/index.ts";

/** A sender of single bytes would otherwise have its bytes parsed thousands of times. */
const MAX_READS = 256;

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
