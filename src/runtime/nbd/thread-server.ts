/** Serves the guests of one thread of the disk server. */
import { type CompactManifest } from "../../domain/core.ts";
import { realClock as clock } from "../../system/clock.ts";
import { GuestDisk } from "./guest-disk.ts";
import type { FromServer, ServedGuest } from "./messages.ts";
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

/** Passes a message on to the daemon. */
export type Report = (message: FromServer) => void;
export type MainMethods = { report: Report };

export class ThreadServer {
  readonly #report: Report;
  readonly #chunks: StoredChunks;
  readonly #buffers = new ReadBuffers();
  readonly #disks = new Map<GuestDisk, ServedGuest>();
  /** By digest. */
  readonly #images = new Map<string, { readonly image: ServedImage; connections: number }>();

  /** @param report gets the messages that concern no single connection */
  constructor({ dir, locations }: ThreadSetup, report: Report) {
    this.#chunks = new StoredChunks(dir, new RecordLocations(locations));
    this.#report = report;
  }

  onSupplied(digest: string, indexes: readonly number[]): void {
    this.#images.get(digest)?.image.onSupplied(indexes);
  }

  onNewDaemon(): void {
    for (const { image } of this.#images.values()) image.onNewDaemon();
  }

  /** Returns the process ids of the guests that have waited long for a read. */
  listWaiting(): number[] {
    const latest = clock.monotonic() - WAITING_MS;
    return [...this.#disks].flatMap(([disk, { pid }]) => (disk.waitingSince <= latest ? pid : []));
  }

  /**
   * Makes one connection to the VM, and serves it until it closes.
   * @returns whether the VM has read on it
   */
  async serve(guest: ServedGuest, manifest: CompactManifest, report: Report): Promise<boolean> {
    const { digest } = guest;
    const onNeed = (message: FromServer) => {
      // The daemon would fetch for a guest that has ended, and nothing would stop it.
      if (served.connections > 0) this.#report(message);
    };
    const served: { image: ServedImage; connections: number } = this.#images.get(digest) ?? {
      image: new ServedImage(digest, manifest, this.#chunks, onNeed),
      connections: 0,
    };
    this.#images.set(digest, served);
    served.connections++;
    const disk = new GuestDisk(guest, { image: served.image, buffers: this.#buffers, report });
    this.#disks.set(disk, guest);
    const hasRead = await disk.serve();
    this.#disks.delete(disk);
    if (--served.connections === 0) this.#images.delete(digest);
    return hasRead;
  }
}
