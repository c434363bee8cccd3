/**
 * The disk server: a process of its own that gives VMs their root file systems over NBD, so that
 * guests read cached chunks while the daemon is away. All its state is in files, so it may be
 * killed at any moment: QEMU sends its unanswered reads again to the next server.
 */
import { once } from "node:events";
import { readdirSync, rmSync } from "node:fs";
import { rm } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { backoffMs, errorText } from "../../../domain/core.ts";
import { realClock as clock } from "../../../system/clock.ts";
import { isAlive } from "../../host/process-id.ts";
import { GuestDisk } from "./guest-disk.ts";
import {
  SERVER_FILES,
  openChannel,
  parseGuest,
  type FromServer,
  type ToServer,
} from "./messages.ts";
import { ServedImage } from "./served-image.ts";

/** Quick at first: a new VM waits for its disk, and has its socket after a few milliseconds. */
const RECONNECT = { firstMs: 2, maxMs: 500 };
const TICK_MS = 500;
/** A guest is reported when a read has taken this long. */
const WAITING_MS = 2_000;
/** Without guests the server ends after this time. */
const IDLE_MS = 30_000;
/** The same without a daemon: long enough for the one that has started the server to connect. */
const ALONE_MS = 2_000;

/** Runs in the server's folder. */
export class NbdServer {
  readonly #dir: string;
  readonly #identity: string;
  readonly #guests = new Map<string, GuestDisk>();
  readonly #images = new Map<string, ServedImage>();
  readonly #opening = new Map<string, Promise<ServedImage>>();
  #daemon: { socket: Socket; send: (message: FromServer) => void } | undefined;
  #usedAt = clock.monotonic();
  #reportedWaiting = "";
  #onUnused: () => void = () => undefined;

  /** @param dir the chunk store's folder */
  constructor(dir: string, identity: string) {
    this.#dir = dir;
    this.#identity = identity;
  }

  /** Resolves when the server is no longer needed. */
  async run(onListening: () => void): Promise<void> {
    const unused = new Promise<void>((resolve) => (this.#onUnused = resolve));
    for (const name of readdirSync(SERVER_FILES.guests)) this.#attach(name);
    rmSync(SERVER_FILES.socket, { force: true });
    const listener = createServer((socket) => this.#onDaemon(socket));
    await once(listener.listen({ path: SERVER_FILES.socket }), "listening");
    onListening();
    this.#tick();
    await unused;
  }

  #report = (message: FromServer): void => this.#daemon?.send(message);

  #onDaemon(socket: Socket): void {
    this.#daemon?.socket.destroy();
    const send = openChannel<ToServer, FromServer>(socket, (message) => this.#hear(message));
    this.#daemon = { socket, send };
    socket.once("close", () => {
      if (this.#daemon?.socket !== socket) return;
      this.#daemon = undefined;
      if (this.#guests.size === 0) this.#onUnused();
    });
    send({ kind: "hello", identity: this.#identity });
    this.#reportedWaiting = "";
    for (const image of this.#images.values()) image.onNewDaemon();
  }

  #hear(message: ToServer): void {
    switch (message.kind) {
      case "attach":
        return this.#attach(message.guest)?.recordStart();
      case "supplied":
        return this.#images.get(message.digest)?.onSupplied(message.indexes);
      case "ping":
        return this.#report({ kind: "pong" });
    }
  }

  #attach(name: string): GuestDisk | undefined {
    const guest = parseGuest(name);
    if (guest === undefined || this.#guests.has(name)) return this.#guests.get(name);
    const disk = new GuestDisk(guest, this.#report);
    this.#guests.set(name, disk);
    void this.#serveWhileAlive(disk).then(() => this.#detach(name, disk));
    return disk;
  }

  async #serveWhileAlive(disk: GuestDisk): Promise<void> {
    const { guest } = disk;
    let reported = "";
    // A process that cannot be checked may well be alive.
    for (let failures = 0; await isAlive(guest).catch(() => true);) {
      try {
        failures = (await disk.serve(await this.#openImage(guest.digest))) ? 1 : failures + 1;
      } catch (error) {
        failures++;
        const text = `the image cannot be served: ${errorText(error)}`;
        // The daemon fetches a missing or damaged manifest again for any request.
        this.#report({ kind: "need", digest: guest.digest, indexes: [], damaged: [] });
        if (text !== reported) this.#report({ kind: "problem", pid: guest.pid, text });
        reported = text;
      }
      await clock.sleep(backoffMs(RECONNECT, failures));
    }
  }

  async #openImage(digest: string): Promise<ServedImage> {
    const known = this.#images.get(digest) ?? this.#opening.get(digest);
    if (known !== undefined) return known;
    const opening = ServedImage.open(this.#dir, digest, this.#report);
    this.#opening.set(digest, opening);
    const image = await opening.finally(() => this.#opening.delete(digest));
    this.#images.set(digest, image);
    return image;
  }

  async #detach(name: string, disk: GuestDisk): Promise<void> {
    disk.endStart();
    await rm(join(SERVER_FILES.guests, name), { force: true }).catch(() => undefined);
    this.#guests.delete(name);
    const { digest } = disk.guest;
    if (![...this.#guests.values()].some(({ guest }) => guest.digest === digest)) {
      this.#images.get(digest)?.close();
      this.#images.delete(digest);
      this.#report({ kind: "unused", digest });
    }
  }

  #tick(): void {
    const now = clock.monotonic();
    if (this.#guests.size > 0) this.#usedAt = now;
    const idleMs = this.#daemon === undefined ? ALONE_MS : IDLE_MS;
    if (now - this.#usedAt > idleMs) return this.#onUnused();
    const guests = [...this.#guests.values()]
      .filter(({ waitingSince }) => now - waitingSince >= WAITING_MS)
      .map(({ guest }) => guest);
    const pids = guests.map(({ pid }) => pid).join();
    if (pids !== this.#reportedWaiting) this.#report({ kind: "waiting", guests });
    this.#reportedWaiting = pids;
    clock.after(TICK_MS, () => this.#tick());
  }
}
