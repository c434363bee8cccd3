/**
 * Lets a worker write a response's body to the client's connection, so that its bytes do not pass
 * the main thread. The main thread writes the head and the end, and keeps reading the connection.
 *
 * The worker gets a duplicate of the descriptor, which the main thread closes when the worker has
 * responded or ended. So a client that leaves frees no number that the worker still uses.
 */
import { writevSync } from "node:fs";
import { Socket } from "node:net";
import { Writable } from "node:stream";
import { getSystemErrorName } from "node:util";
import { toChunk } from "../chunked-body.ts";
import { trySystem } from "../system-calls.ts";
import { freeBuffer } from "../free-buffer.ts";

const F_DUPFD_CLOEXEC = 1_030;
/** Node.js treats the descriptors of the standard streams differently. */
const MIN_DESCRIPTOR = 3;

export interface LentConnection {
  /** Open until the call that has got it ends. */
  readonly descriptor: number;
  readonly isChunked: boolean;
  /** Its byte is 1 while a write is under way, after which the body cannot be continued. */
  readonly writing?: SharedArrayBuffer;
}

/** Output of another thread, which that thread can write itself. */
export interface DirectSource<Options = void> {
  /** Resolves when all is written. Rejects when the source or the connection fails, or is closed. */
  writeTo(connection: LentConnection, options: Options): Promise<void>;
}

export const isDirect = <Source extends object, Options = void>(
  source: Source,
): source is Source & DirectSource<Options> => "writeTo" in source;

/** Returns a negative number on failure. */
export const duplicate = (descriptor: number): number =>
  trySystem("fcntl", descriptor, F_DUPFD_CLOEXEC, MIN_DESCRIPTOR) ?? -1;

export function duplicateOrThrow(descriptor: number): number {
  const fd = duplicate(descriptor);
  if (fd < 0) throw new Error(`a client's connection cannot be used: ${getSystemErrorName(fd)}`);
  return fd;
}

/** Writes what the kernel takes at once. @returns the rest */
function writeSome(descriptor: number, parts: readonly Buffer[]): Buffer[] {
  let written = 0;
  try {
    written = writevSync(descriptor, parts);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
  }
  return parts.flatMap((part) => {
    const from = Math.min(written, part.length);
    written -= from;
    return from < part.length ? part.subarray(from) : [];
  });
}

/**
 * The worker's side, which must be destroyed or finished before the call ends. It frees the buffers
 * that it has written, and its end leaves the response open.
 */
export class BorrowedConnection extends Writable {
  readonly #connection: LentConnection;
  readonly #writing: Uint8Array;
  /** Only a socket can wait for a slow client. It costs more than a short body does. */
  #socket: Socket | undefined;

  constructor(connection: LentConnection) {
    super();
    this.#connection = connection;
    this.#writing = new Uint8Array(connection.writing ?? new ArrayBuffer(1));
  }

  override _writev(entries: readonly { chunk: Buffer }[], done: (error?: Error) => void): void {
    const chunks = entries.map(({ chunk }) => chunk);
    // An empty chunk would end the body.
    if (chunks.every(({ length }) => length === 0)) return done();
    const parts = this.#connection.isChunked ? toChunk(chunks) : chunks;
    Atomics.store(this.#writing, 0, 1);
    const onWritten = (error?: Error | null): void => {
      if (error) return done(error);
      // A write that the socket's end has cancelled reports no error.
      if (this.destroyed) return;
      Atomics.store(this.#writing, 0, 0);
      chunks.forEach(freeBuffer);
      done();
    };
    try {
      const rest = this.#socket ? parts : writeSome(this.#connection.descriptor, parts);
      if (rest.length > 0) return this.#writeLater(rest, onWritten);
    } catch (error) {
      return done(error as Error);
    }
    onWritten();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#socket?.destroy();
    done(error);
  }

  #writeLater(parts: readonly Buffer[], onWritten: (error?: Error | null) => void): void {
    const socket = (this.#socket ??= this.#openSocket());
    socket.cork();
    parts.forEach((part, at) =>
      socket.write(part, at === parts.length - 1 ? onWritten : undefined),
    );
    socket.uncork();
  }

  #openSocket(): Socket {
    const fd = duplicateOrThrow(this.#connection.descriptor);
    return new Socket({ fd, readable: false }).on("error", (error) => this.destroy(error));
  }
}
