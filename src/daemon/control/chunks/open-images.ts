/** Keeps the manifests and fetchers of the artifacts that are being read, and no others. */
import {
  AppError,
  FairSlots,
  listDataChunks,
  withTimeLimit,
  type ChunkFetcher,
  type MissRun,
  type PreparedImage,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/** An image stays open for this long after its last use. */
const IDLE_MS = 30_000;
/** An open image takes about 10 MiB, so beyond this number an idle image is closed sooner. */
const MANY_OPEN = { count: 16, idleMs: 2_000 } as const;
/**
 * The loss of a node makes the others open hundreds of images at once. A slow load waits for its
 * holders, and must not delay the images of other holders.
 */
const LOADS = { atOnce: 4, slowMs: 2_000 } as const;

export interface OpenImage extends PreparedImage {
  readonly fetcher: ChunkFetcher;
  /** Number of chunks that are no holes. */
  readonly dataChunks: number;
  readonly run: MissRun;
}

interface Entry {
  readonly opening: Promise<OpenImage>;
  readonly abort: AbortController;
  image?: OpenImage;
  users: number;
  timer?: { cancel(): void };
}

export interface OpenImagesDeps extends NodeDeps<"clock"> {
  readonly openFetcher: (image: PreparedImage) => ChunkFetcher;
}

export class OpenImages {
  readonly #deps: OpenImagesDeps;
  readonly #entries = new Map<string, Entry>();
  readonly #loads = new FairSlots(LOADS.atOnce);

  constructor(deps: OpenImagesDeps) {
    this.#deps = deps;
  }

  find = (digest: string): OpenImage | undefined => this.#entries.get(digest)?.image;
  isInUse = (digest: string): boolean => (this.#entries.get(digest)?.users ?? 0) > 0;

  /**
   * Rejects as soon as the signal aborts. Requests that the work has begun go on until the image is
   * closed.
   * @param load gets the manifest, unless the image is open
   */
  async use<T>(
    digest: string,
    load: (signal: AbortSignal) => Promise<PreparedImage>,
    signal: AbortSignal,
    work: (image: OpenImage) => Promise<T>,
  ): Promise<T> {
    signal.throwIfAborted();
    const entry = this.#entries.get(digest) ?? this.#open(digest, load);
    entry.users++;
    entry.timer?.cancel();
    let onAbort: () => void = () => undefined;
    try {
      return await new Promise<T>((resolve, reject) => {
        onAbort = () => reject(signal.reason as Error);
        signal.addEventListener("abort", onAbort, { once: true });
        entry.opening.then(work).then(resolve, reject);
      });
    } finally {
      signal.removeEventListener("abort", onAbort);
      if (--entry.users === 0) this.#closeWhenIdle(digest, entry);
    }
  }

  #closeWhenIdle(digest: string, entry: Entry): void {
    const { clock } = this.#deps;
    const close = () => this.#close(digest, entry);
    entry.timer = clock.after(MANY_OPEN.idleMs, () => {
      if (this.#entries.size > MANY_OPEN.count) close();
      else entry.timer = clock.after(IDLE_MS - MANY_OPEN.idleMs, close);
    });
  }

  close(digest: string): void {
    const entry = this.#entries.get(digest);
    if (entry !== undefined) this.#close(digest, entry);
  }

  closeAll(): void {
    for (const [digest, entry] of this.#entries) this.#close(digest, entry);
  }

  #open(digest: string, load: (signal: AbortSignal) => Promise<PreparedImage>): Entry {
    const abort = new AbortController();
    const opening = load(abort.signal).then((prepared) => {
      abort.signal.throwIfAborted();
      const fetcher = this.#deps.openFetcher(prepared);
      const dataChunks = listDataChunks(prepared.manifest).length;
      return (entry.image = { ...prepared, fetcher, dataChunks, run: { next: -1, length: 0 } });
    });
    const entry: Entry = { opening, abort, users: 0 };
    opening.catch(() => this.#close(digest, entry));
    this.#entries.set(digest, entry);
    return entry;
  }

  /** For loads that no running guest waits for. */
  async loadInTurn(load: () => Promise<PreparedImage>, signal: AbortSignal) {
    const release = await this.#loads.acquire(undefined, signal);
    const loading = load();
    await withTimeLimit(loading, { clock: this.#deps.clock, ms: LOADS.slowMs }).finally(release);
    return loading;
  }

  #close(digest: string, entry: Entry): void {
    if (this.#entries.get(digest) === entry) this.#entries.delete(digest);
    entry.timer?.cancel();
    entry.abort.abort(new AppError("job_cancelled", "the image is no longer needed"));
    entry.image?.fetcher.close();
  }
}
