/** Serves the guests of one thread of the disk server, and defines the messages of such threads. */
import { type CompactManifest } from "../../../domain/core.ts";
import { realClock as clock } from "../../../system/clock.ts";
import { GuestDisk } from "./guest-disk.ts";
import type { FromServer, ServedGuest, ToServer } from "./messages.ts";
import { ReadBuffers } from "./read-buffers.ts";
import { ServedImage } from "./served-image.ts";
import { StoredChunks } from "./stored-chunks.ts";
import { RecordLocations } from "./record-locations.ts";

/** A guest is reported when a read has taken this long. */
const WAITING_MS = 2_000;

export interface ThreadSetup {
  /** The chunk store's folder. */
  readonly dir: string;
  /** The memory of `RecordLocations`. */
  readonly locations: SharedArrayBuffer;
}

export type ToThread =
  /** Makes one connection to the VM. */
  | {
      readonly kind: "serve";
      readonly id: number;
      readonly guest: ServedGuest;
      readonly manifest: CompactManifest;
    }
  | Extract<ToServer, { kind: "supplied" }>
  | { readonly kind: "new-daemon" }
  | { readonly kind: "poll" };

export type FromThread =
  | { readonly kind: "closed"; readonly id: number; readonly hasRead: boolean }
  /** For the daemon. `id` is absent if the message concerns no single connection. */
  | { readonly kind: "report"; readonly id?: number; readonly message: FromServer }
  /** Responds to a `poll`, with the connections that have waited long for a read. */
  | { readonly kind: "waiting"; readonly ids: readonly number[] };

export class ThreadServer {
  readonly #send: (message: FromThread) => void;
  readonly #chunks: StoredChunks;
  readonly #buffers = new ReadBuffers();
  readonly #disks = new Map<number, GuestDisk>();
  /** By digest. */
  readonly #images = new Map<string, { readonly image: ServedImage; connections: number }>();

  constructor({ dir, locations }: ThreadSetup, send: (message: FromThread) => void) {
    this.#chunks = new StoredChunks(dir, new RecordLocations(locations));
    this.#send = send;
  }

  hear(message: ToThread): void {
    switch (message.kind) {
      case "serve":
        return void this.#serve(message);
      case "supplied":
        return this.#images.get(message.digest)?.image.onSupplied(message.indexes);
      case "new-daemon":
        for (const { image } of this.#images.values()) image.onNewDaemon();
        return;
      case "poll": {
        const latest = clock.monotonic() - WAITING_MS;
        const waiting = [...this.#disks].filter(([, disk]) => disk.waitingSince <= latest);
        return this.#send({ kind: "waiting", ids: waiting.map(([id]) => id) });
      }
    }
  }

  async #serve({ id, guest, manifest }: Extract<ToThread, { kind: "serve" }>): Promise<void> {
    const { digest } = guest;
    const onNeed = (message: FromServer) => {
      // The daemon would fetch for a guest that has ended, and nothing would stop it.
      if (served.connections > 0) this.#send({ kind: "report", message });
    };
    const served: { image: ServedImage; connections: number } = this.#images.get(digest) ?? {
      image: new ServedImage(digest, manifest, this.#chunks, onNeed),
      connections: 0,
    };
    this.#images.set(digest, served);
    served.connections++;
    const disk = new GuestDisk(guest, {
      image: served.image,
      buffers: this.#buffers,
      report: (message) => this.#send({ kind: "report", id, message }),
    });
    this.#disks.set(id, disk);
    const hasRead = await disk.serve();
    this.#disks.delete(id);
    if (--served.connections === 0) this.#images.delete(digest);
    this.#send({ kind: "closed", id, hasRead });
  }
}
