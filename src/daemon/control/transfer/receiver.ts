/**
 * Brings files to this node, for moves, checkpoints and copies of snapshots. A file that the node
 * has already is only linked. Of every other file, the node fetches the chunks that no similar file
 * has.
 */
import {
  KeyedLock,
  allEnded,
  errorText,
  findSimilarFiles,
  isNoFile,
  isSharedContent,
  type ArtifactStore,
  type DriverSnapshot,
  type RuntimeDriver,
  type StoredFile,
  type TransferFile,
} from "../../../domain/index.ts";
import type { TransferDeps } from "./deps.ts";
import { FileFetcher, type WantedFile } from "./fetch-file.ts";
import type { Transfer } from "./transfer-rpc.ts";

export type ReceivedFile = TransferFile & StoredFile;

interface ReceiveOptions extends Transfer {
  /** What this node has from earlier states of the subject. They stay as they are. */
  readonly earlier: readonly ReceivedFile[];
  /**
   * This node's replicas from which the sandbox may have started. They may have its full memory.
   */
  readonly replicas?: readonly DriverSnapshot[];
}

interface ReceiverDeps extends TransferDeps {
  readonly store: Pick<ArtifactStore, "findDigest">;
  readonly driver: Pick<RuntimeDriver, "moves">;
}

/** Has a name if it is one of the earlier files. */
type KnownFile = StoredFile & { readonly name?: string };

export class Receiver {
  readonly #deps: ReceiverDeps;
  /** By digest, so that sandboxes that arrive together fetch their common files once. */
  readonly #lock = new KeyedLock();

  constructor(deps: ReceiverDeps) {
    this.#deps = deps;
  }

  /**
   * Creates each file at its path, which must not exist, unless an earlier file has its name and
   * content. Flushes nothing. After a failure the caller removes the paths.
   * @returns the files in their order, with their actual paths
   * @throws as `FileFetcher`
   */
  receive(wanted: readonly WantedFile[], options: ReceiveOptions): Promise<ReceivedFile[]> {
    const { files, content, driver } = this.#deps;
    const fetcher = new FileFetcher(this.#deps, options);
    const { signal, onProgress: pace } = options;
    const obtain = async (file: WantedFile): Promise<StoredFile> => {
      const { path, digest } = file;
      const damaged: StoredFile[] = [];
      for await (const known of this.#findEqual(file, options)) {
        if (!(await this.#isIntact(file, known, options))) damaged.push(known);
        else if (known.name === file.name) return known;
        else if (await files.link(known.path, path)) return { ...known, path };
      }
      const reads = [...damaged, ...findSimilarFiles(file, wanted, options.earlier)].map((file) =>
        files.manifest(file, { signal, pace }).then(
          ({ manifest }) => [{ path: file.path, manifest }],
          () => [],
        ),
      );
      const { chunkSizeBytes } = await fetcher.fetch(file, (await Promise.all(reads)).flat());
      if (damaged.some((file) => file.path === content.find(digest)?.path))
        await content.drop(digest);
      return { path, digest, chunkBytes: chunkSizeBytes };
    };
    const store = async (file: WantedFile): Promise<StoredFile> => {
      const stored = await obtain(file);
      await content.add(stored);
      // Verifying the file now saves that time in the resume.
      if (file.is_base === true) await driver.moves?.prepareFullMemory?.(stored.path);
      return stored;
    };
    return allEnded(
      wanted.map(async (file) => {
        const { path, digest, chunkBytes } = await (isSharedContent(file)
          ? this.#lock.run(file.digest, () => store(file), { signal })
          : obtain(file));
        return { ...file, path, digest, chunkBytes };
      }),
    );
  }

  /** Returns those of the files that the content store has, as earlier files for `receive`. */
  findStored = (files: readonly TransferFile[]): ReceivedFile[] =>
    files.flatMap((file) => {
      const stored = this.#deps.content.find(file.digest);
      // The result has no name, so that `receive` makes a link instead of using the store's own
      // link.
      return stored === undefined ? [] : { ...file, ...stored, name: "" };
    });

  /** Equal files with different names are not linked, because a guest will append to its logs. */
  async *#findEqual(
    file: WantedFile,
    { earlier, replicas = [] }: ReceiveOptions,
  ): AsyncGenerator<KnownFile> {
    const { content, store, driver } = this.#deps;
    const { name, digest } = file;
    const equal = earlier.filter((file) => file.digest === digest);
    yield* equal.filter((file) => file.name === name).slice(0, 1);
    if (!isSharedContent(file)) return;
    const stored = content.find(digest) ?? equal.find((file) => file.name !== name);
    if (stored !== undefined) yield stored;
    if (file.is_base !== true) return;
    const { path, isPacked } = store.findDigest(digest) ?? {};
    if (path !== undefined && isPacked !== true) yield { path, digest };
    for (const replica of replicas) {
      const found = await driver.moves?.findFullMemory?.(replica).catch(() => undefined);
      if (found?.digest === digest) yield found;
    }
  }

  /** @throws the signal's reason: an interrupted check says nothing about the file */
  async #isIntact(
    { name }: WantedFile,
    known: KnownFile,
    { signal, onProgress: pace }: Transfer,
  ): Promise<boolean> {
    const { files, content, log } = this.#deps;
    let reason = `it does not match ${known.digest}`;
    try {
      if (await files.verify(known, { signal, pace, isFresh: content.isSuspect(known.digest) }))
        return true;
    } catch (error) {
      signal.throwIfAborted();
      // The collector has removed the file meanwhile.
      if (isNoFile(error) && !known.name) return false;
      reason = errorText(error);
    }
    log.warn("a file of a checkpoint is damaged", { file: name, path: known.path, reason });
    content.setSuspect(known.digest, true);
    return false;
  }
}
