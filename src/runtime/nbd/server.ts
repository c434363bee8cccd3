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
import { LRUCache } from "lru-cache";
import { backoffMs, errorText, type CompactManifest } from "../../domain/core.ts";
import { realClock as clock } from "../../system/clock.ts";
import { isAlive } from "../../system/processes/process-id.ts";
import { readCompactManifest } from "./read-manifest.ts";
import {
  SERVER_FILES,
  openChannel,
  parseGuest,
  type FromServer,
  type ServedGuest,
  type ToServer,
} from "./messages.ts";
import { ServingThreads } from "./serving-threads.ts";

/** Quick at first: a new VM waits for its disk, and has its socket after a few milliseconds. */
const RECONNECT = { firstMs: 2, maxMs: 500 };
const TICK_MS = 500;
/** Of manifests that are kept for later guests. An image of 1 GB has 0.5 MB. */
const MAX_RECENT_BYTES = 8 * 1024 * 1024;
/** The server ends after this time without guests, unless the daemon expects some. */
const IDLE_MS = 30_000;
/** The same without a daemon: long enough for the one that has started the server to connect. */
const ALONE_MS = 2_000;

interface Attached {
  readonly guest: ServedGuest;
  /** False for a VM that has read on an earlier connection, or from an earlier server. */
  isNew: boolean;
}

/** Runs in the server's folder. */
export class NbdServer {
  readonly #dir: string;
  readonly #identity: string;
  readonly #threads: ServingThreads;
  readonly #guests = new Map<string, Attached>();
  /** By digest: those of the guests, and those that were used last. */
  readonly #manifests = new Map<string, Promise<CompactManifest>>();
  readonly #recent = new LRUCache<string, CompactManifest>({
    maxSize: MAX_RECENT_BYTES,
    // A manifest above the limit is kept alone.
    sizeCalculation: ({ pages, hashes }) =>
      Math.min(Math.max(1, pages.byteLength + hashes.byteLength), MAX_RECENT_BYTES),
  });
  #daemon: { socket: Socket; send: (message: FromServer) => void } | undefined;
  #usedAt = clock.monotonic();
  #reportedWaiting = "";
  #isEnding = false;
  readonly #unused = Promise.withResolvers<undefined>();

  /** @param dir the chunk store's folder */
  constructor(dir: string, identity: string) {
    this.#dir = dir;
    this.#identity = identity;
    this.#threads = new ServingThreads({ dir, report: this.#report });
  }

  /** Resolves when the server is no longer needed. */
  async run(onListening: () => void): Promise<void> {
    for (const name of readdirSync(SERVER_FILES.guests)) this.#attach(name);
    rmSync(SERVER_FILES.socket, { force: true });
    const listener = createServer((socket) => this.#onDaemon(socket));
    await once(listener.listen({ path: SERVER_FILES.socket }), "listening");
    onListening();
    this.#tick();
    await this.#unused.promise;
  }

  endWhenUnused(): void {
    this.#isEnding = true;
    if (this.#guests.size === 0) this.#unused.resolve(undefined);
  }

  #report = (message: FromServer): void => this.#daemon?.send(message);

  #onDaemon(socket: Socket): void {
    this.#daemon?.socket.destroy();
    const send = openChannel<ToServer, FromServer>(socket, (message) => this.#hear(message));
    this.#daemon = { socket, send };
    socket.once("close", () => {
      if (this.#daemon?.socket !== socket) return;
      this.#daemon = undefined;
      if (this.#guests.size === 0) this.#unused.resolve(undefined);
    });
    send({ kind: "hello", identity: this.#identity });
    this.#reportedWaiting = "";
    this.#threads.onNewDaemon();
  }

  #hear(message: ToServer): void {
    switch (message.kind) {
      case "attach":
        return this.#attach(message.guest, true);
      case "supplied":
        return this.#threads.onSupplied(message.digest, message.indexes);
      case "ping":
        if (message.expectsGuests) this.#usedAt = clock.monotonic();
        return this.#report({ kind: "pong" });
    }
  }

  #attach(name: string, isNew = false): void {
    // A server that was started for this VM has found its file already.
    const known = this.#guests.get(name);
    if (known !== undefined) return void (known.isNew = isNew);
    const guest = parseGuest(name);
    if (guest === undefined) return;
    const attached = { guest, isNew };
    this.#guests.set(name, attached);
    void this.#serveWhileAlive(attached).then(() => this.#detach(name, guest));
  }

  async #serveWhileAlive(attached: Attached): Promise<void> {
    const { guest } = attached;
    const report = (message: FromServer): void => {
      if (message.kind === "problem" || attached.isNew) this.#report(message);
    };
    let reported = "";
    // A process that cannot be checked may well be alive.
    for (let failures = 0; await isAlive(guest).catch(() => true);) {
      try {
        const manifest = await this.#loadManifest(guest.digest);
        const hasRead = await this.#threads.serve(guest, manifest, report);
        if (hasRead) attached.isNew = false;
        failures = hasRead ? 1 : failures + 1;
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

  #loadManifest(digest: string): Promise<CompactManifest> {
    const known = this.#manifests.get(digest);
    if (known !== undefined) return known;
    const loading = Promise.resolve(
      this.#recent.get(digest) ?? readCompactManifest(this.#dir, digest),
    );
    this.#manifests.set(digest, loading);
    loading.then(
      (manifest) => this.#recent.set(digest, manifest),
      () => this.#manifests.delete(digest),
    );
    return loading;
  }

  async #detach(name: string, { digest }: ServedGuest): Promise<void> {
    await rm(join(SERVER_FILES.guests, name), { force: true }).catch(() => undefined);
    this.#guests.delete(name);
    if (![...this.#guests.values()].some(({ guest }) => guest.digest === digest)) {
      this.#manifests.delete(digest);
      this.#report({ kind: "unused", digest });
    }
  }

  #tick(): void {
    const now = clock.monotonic();
    if (this.#guests.size > 0) this.#usedAt = now;
    const idleMs = this.#daemon === undefined ? ALONE_MS : IDLE_MS;
    if (now - this.#usedAt > (this.#isEnding ? 0 : idleMs)) return this.#unused.resolve(undefined);
    const guests = this.#threads.poll();
    const pids = guests.map(({ pid }) => pid).join();
    if (pids !== this.#reportedWaiting) this.#report({ kind: "waiting", guests });
    this.#reportedWaiting = pids;
    clock.after(TICK_MS, () => this.#tick());
  }
}
