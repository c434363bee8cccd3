/** Connects to the sockets in the folders of VMs. */
import { closeSync, constants, openSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { basename, dirname } from "node:path";
import type { Duplex } from "node:stream";

/** All sockets with large reads share it, because each read is copied at once. */
const READ_BUFFER = Buffer.allocUnsafeSlow(262_144);

/** Node.js reads 64 KiB at a time, unless it is given a buffer. */
export function connectWithLargeReads(path: string): Socket {
  const callback = (length: number): boolean => {
    const bytes = Buffer.from(READ_BUFFER.subarray(0, length));
    if (socket.readableFlowing !== true || socket.readableLength > 0) return socket.push(bytes);
    // After `push` the socket would read ahead, even if the listener has paused it.
    socket.emit("data", bytes);
    return true;
  };
  const socket: Socket = connect({ path, onread: { buffer: READ_BUFFER, callback } });
  return socket;
}

/**
 * Connects to a Unix socket. Socket paths are limited to 108 bytes, so the path goes through a
 * descriptor of the socket's folder. The connection may be closed by the time the caller gets it.
 * @param options.largeReads one read takes all that the socket holds
 */
export async function connectUnix(path: string, { largeReads = false } = {}): Promise<Duplex> {
  // The folder of a process that runs is in the kernel's memory.
  const folder = openSync(dirname(path), constants.O_DIRECTORY);
  try {
    return await new Promise((resolve, reject) => {
      const shortPath = `/proc/self/fd/${folder}/${basename(path)}`;
      const socket = largeReads ? connectWithLargeReads(shortPath) : connect({ path: shortPath });
      socket.once("connect", () => resolve(socket));
      // The listener stays, because an error without one ends the daemon.
      socket.on("error", reject);
    });
  } finally {
    closeSync(folder);
  }
}

/** Whether a connection has failed because nothing listens at its path, and not for the moment. */
export const isDeadSocket = (error: unknown): boolean =>
  ["ENOENT", "ECONNREFUSED", "ELOOP"].includes((error as NodeJS.ErrnoException).code ?? "");
