/**
 * One connection that serves a VM its disk. The server connects to the VM, and not the other way
 * round: a confined QEMU can open no Unix socket, and so it has no way to ask for another disk.
 */
import { connect, type Socket } from "node:net";
import { digestToHex, listChunks } from "../../domain/core.ts";
import { realClock as clock } from "../../system/clock.ts";
import { DISK_SOCKET, type FromServer, type ServedGuest } from "./messages.ts";
import { NbdSession, createReply, type NbdEvent } from "./protocol.ts";
import { ReadAhead } from "./read-ahead.ts";
import type { ReadBuffers } from "./read-buffers.ts";
import type { ServedImage } from "./served-image.ts";
import { StartRecorder } from "./start-recorder.ts";

/**
 * Bounds the memory that a VM can make the server use. More than the 16 requests that QEMU sends at
 * once, because the end of a connection is not noticed while it is paused.
 */
const MAX_OPEN_REPLIES = 20;

export interface GuestDiskDeps {
  readonly image: ServedImage;
  readonly buffers: ReadBuffers;
  readonly report: (message: FromServer) => void;
}

export class GuestDisk {
  readonly #guest: ServedGuest;
  readonly #deps: GuestDiskDeps;
  readonly #ahead: ReadAhead;
  /** The times at which the unanswered reads began. */
  readonly #reads = new Set<{ readonly since: number }>();
  readonly #start: StartRecorder;

  constructor(guest: ServedGuest, deps: GuestDiskDeps) {
    this.#guest = guest;
    this.#deps = deps;
    this.#ahead = new ReadAhead(deps.image, deps.buffers);
    this.#start = new StartRecorder(guest.pid, deps.image, deps.report);
  }

  /** The time at which the oldest unanswered read began. */
  get waitingSince(): number {
    return this.#reads.values().next().value?.since ?? Infinity;
  }

  /**
   * Makes the connection, and serves it until it closes.
   * @returns whether the VM has read on it
   */
  async serve(): Promise<boolean> {
    // The working directory is the VM's folder, whatever it has been renamed to.
    const socket = connect({ path: `/proc/${this.#guest.pid}/cwd/${DISK_SOCKET}` });
    const { digest, manifest } = this.#deps.image;
    const session = new NbdSession({ name: digestToHex(digest), sizeBytes: manifest.sizeBytes });
    let openReplies = 0;
    const onReplied = () => {
      openReplies--;
      pump();
    };
    const pump = (): void => {
      while (openReplies < MAX_OPEN_REPLIES && !socket.destroyed) {
        const event = session.next();
        if (event === undefined) return void socket.resume();
        if (event.kind === "close") return this.#close(socket, event.problem);
        openReplies++;
        if (event.kind === "send") socket.write(event.bytes, onReplied);
        else void this.#reply(event, socket).then(onReplied);
      }
      socket.pause();
    };
    socket.on("connect", pump);
    socket.on("data", (bytes: Buffer) => {
      session.push(bytes);
      pump();
    });
    socket.on("error", () => undefined);
    await new Promise((resolve) => socket.once("close", resolve));
    this.#ahead.stop();
    this.#start.flush();
    return this.#start.hasRead;
  }

  #close(socket: Socket, problem: string | undefined): void {
    socket.destroy();
    if (problem !== undefined)
      this.#deps.report({ kind: "problem", pid: this.#guest.pid, text: problem });
  }

  async #reply(request: Extract<NbdEvent, { kind: "read" }>, socket: Socket): Promise<void> {
    const { image, buffers } = this.#deps;
    const indexes = listChunks(request.offset, request.length);
    this.#start.onRead(indexes);
    const scratch = buffers.take(indexes.length);
    const ahead = this.#ahead.take(request);
    const read = { since: clock.monotonic() };
    this.#reads.add(read);
    const parts = await image.read(request, scratch, await ahead.chunks, () => !socket.destroyed);
    this.#reads.delete(read);
    // A read that was given up lacks chunks.
    if (!socket.destroyed) await writeTogether(socket, [createReply(request.cookie), ...parts]);
    buffers.giveBack(scratch);
    ahead.release();
    if (!socket.destroyed) this.#ahead.advance();
  }
}

/** Takes one system call, and copies nothing. Resolves when the socket no longer needs the parts. */
function writeTogether(socket: Socket, parts: readonly Buffer[]): Promise<unknown> {
  return new Promise((resolve) => {
    socket.cork();
    for (const [n, part] of parts.entries()) {
      socket.write(part, n === parts.length - 1 ? resolve : undefined);
    }
    socket.uncork();
  });
}
