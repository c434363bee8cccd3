/**
 * Serves one VM its disk. The server connects to the VM, and not the other way round: a confined
 * QEMU can open no Unix socket, and so it has no way to ask for another disk.
 */
import { connect, type Socket } from "node:net";
import { MAX_START_CHUNKS, digestToHex, isHole } from "../../../domain/core.ts";
import { realClock as clock } from "../../../system/clock.ts";
import { DISK_SOCKET, type FromServer, type ServedGuest } from "./messages.ts";
import { NbdSession, REPLY_HEAD_BYTES, createReply, type NbdEvent } from "./protocol.ts";
import type { ServedImage } from "./served-image.ts";

/**
 * Bounds the memory that a VM can make the server use. More than the 16 requests that QEMU sends at
 * once, because the end of a connection is not noticed while it is paused.
 */
const MAX_OPEN_REPLIES = 20;
/** The reads of this time from a guest's first one are its start. */
const START_MS = 30_000;

export class GuestDisk {
  readonly guest: ServedGuest;
  readonly #report: (message: FromServer) => void;
  /** The times at which the unanswered reads began. */
  readonly #reads = new Set<{ readonly since: number }>();
  /** The chunks that a new guest has read, until its start is over. */
  #start: Set<number> | undefined;
  #startTimer: { cancel(): void } | undefined;

  constructor(guest: ServedGuest, report: (message: FromServer) => void) {
    this.guest = guest;
    this.#report = report;
  }

  /** The time at which the oldest unanswered read began. */
  get waitingSince(): number {
    return this.#reads.values().next().value?.since ?? Infinity;
  }

  /** Call this for a VM that has not read yet. Others were served by an earlier server. */
  recordStart(): void {
    this.#start = new Set();
  }

  endStart(): void {
    this.#startTimer?.cancel();
    const indexes = [...(this.#start ?? [])];
    this.#start = undefined;
    if (indexes.length > 0) this.#report({ kind: "started", digest: this.guest.digest, indexes });
  }

  /**
   * Makes one connection, and serves it until it closes.
   * @returns whether the VM has read on it
   */
  serve(image: ServedImage): Promise<boolean> {
    // The working directory is the VM's folder, whatever it has been renamed to.
    const socket = connect({ path: `/proc/${this.guest.pid}/cwd/${DISK_SOCKET}` });
    const { sizeBytes } = image.manifest;
    const session = new NbdSession({ name: digestToHex(image.digest), sizeBytes });
    let openReplies = 0;
    let hasRead = false;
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
        hasRead ||= event.kind === "read";
        if (event.kind === "send") socket.write(event.bytes, onReplied);
        else void this.#read(image, event, socket).then((reply) => reply(onReplied));
      }
      socket.pause();
    };
    socket.on("connect", pump);
    socket.on("data", (bytes: Buffer) => {
      session.push(bytes);
      pump();
    });
    socket.on("error", () => undefined);
    return new Promise((resolve) => socket.once("close", () => resolve(hasRead)));
  }

  #close(socket: Socket, problem: string | undefined): void {
    socket.destroy();
    if (problem !== undefined)
      this.#report({ kind: "problem", pid: this.guest.pid, text: problem });
  }

  async #read(
    image: ServedImage,
    { cookie, offset, length }: Extract<NbdEvent, { kind: "read" }>,
    socket: Socket,
  ): Promise<(onReplied: () => void) => void> {
    if (this.#start !== undefined) this.#record(this.#start, image, offset, length);
    const reply = createReply(cookie, length);
    const read = { since: clock.monotonic() };
    this.#reads.add(read);
    await image.read(reply.subarray(REPLY_HEAD_BYTES), offset, () => !socket.destroyed);
    this.#reads.delete(read);
    // A read that was given up has left parts of the reply uninitialized.
    return (onReplied) => {
      if (!socket.destroyed) socket.write(reply, onReplied);
    };
  }

  #record(start: Set<number>, image: ServedImage, offset: number, length: number): void {
    if (this.#startTimer === undefined) {
      this.#startTimer = clock.after(START_MS, () => this.endStart());
      this.#report({ kind: "reading", digest: image.digest });
    }
    for (const index of image.chunksOf(offset, length)) {
      if (!isHole(image.manifest, index)) start.add(index);
      if (start.size === MAX_START_CHUNKS) return this.endStart();
    }
  }
}
