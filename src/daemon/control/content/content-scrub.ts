/**
 * Verifies the layers, memory and held checkpoints on this node, and repairs a damaged file with
 * chunks of another node or of the bucket.
 */
import {
  AppError,
  errorText,
  isNoFile,
  withTimeLimit,
  type HashOptions,
  type LinkedFile,
  type StoredFile,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { ContentSources } from "../transfer/content-sources.ts";
import type { TransferDeps } from "../transfer/deps.ts";
import { FileFetcher } from "../transfer/fetch-file.ts";
import { RETRY, WorkQueue } from "../../../system/work/work-queue.ts";

const MAX_NAMED_OWNERS = 10;
/** A start waits this long for the repair of its memory. */
const MAX_REPAIR_WAIT_MS = 30_000;

export interface ScrubbedFile extends LinkedFile {
  /** Called when no repair is possible, to have the file's owner replace it. */
  readonly onLost?: () => Promise<void>;
  /** The file may be guessed, so it stays out of the content store. */
  readonly isPrivate?: boolean;
}

interface ContentScrubDeps extends TransferDeps, NodeDeps<"queues" | "nodes"> {
  readonly sources: Pick<ContentSources, "withAny">;
  /** A listed path must never mean other content later, because a repair writes to it. */
  readonly listLinks: () => AsyncIterable<ScrubbedFile>;
}

export class ContentScrub {
  readonly repairs: WorkQueue;
  readonly #deps: ContentScrubDeps;

  constructor(deps: ContentScrubDeps) {
    const { content, queues } = (this.#deps = deps);
    this.repairs = queues.create({
      name: "content-repair",
      retry: RETRY.rebuild,
      watch: () => [content.onSuspect((digest) => this.repairs.hurry(digest))],
      list: () => content.list().map(({ digest }) => digest),
      isDue: (digest) => content.isSuspect(digest),
      run: (digest, signal) => this.#repairAll(digest, signal),
    });
  }

  /** Has the files with that digest verified, and waits a while for a repair that is under way. */
  async repair(digest: string): Promise<void> {
    const { content, clock } = this.#deps;
    content.setSuspect(digest, true);
    const running = this.repairs.running(digest);
    if (running !== undefined) await withTimeLimit(running, { clock, ms: MAX_REPAIR_WAIT_MS });
  }

  /** Hashes each file once. Also adds the files that the store lacks, as in a copied data folder. */
  async round(options: HashOptions): Promise<void> {
    const { files, content } = this.#deps;
    const seen = new Set<string>();
    for await (const file of this.#listAll()) {
      const identity = await files.identify(file.path).catch(() => file.path);
      if (identity === undefined || seen.has(identity)) continue;
      seen.add(identity);
      if (!(await this.#isIntact(file, options))) content.setSuspect(file.digest, true);
      else if (file.isPrivate !== true && !content.find(file.digest)) await content.add(file);
    }
  }

  async *#listAll(): AsyncGenerator<ScrubbedFile> {
    const { content, listLinks } = this.#deps;
    yield* listLinks();
    for (const file of content.list()) yield { ...file, owner: "" };
  }

  /** A file that is gone is no damage: its owner may just have been deleted. */
  #isIntact = (file: StoredFile, options: HashOptions): Promise<boolean> =>
    this.#deps.files.verify(file, { ...options, isFresh: true }).catch((error: unknown) => {
      options.signal.throwIfAborted();
      return isNoFile(error);
    });

  async #repairAll(digest: string, signal: AbortSignal): Promise<void> {
    const { files, content, log } = this.#deps;
    const found: (ScrubbedFile & { identity: string })[] = [];
    for await (const file of this.#listAll()) {
      const identity = file.digest === digest ? await files.identify(file.path) : undefined;
      if (identity !== undefined) found.push({ ...file, identity });
    }
    for (const links of Map.groupBy(found, ({ identity }) => identity).values()) {
      // The store's link comes last, and stays while sandboxes change their folders.
      const file = links.at(-1);
      if (file === undefined || (await this.#isIntact(file, { signal }))) continue;
      const owners = [...new Set(links.flatMap(({ owner }) => owner || []))]
        .slice(0, MAX_NAMED_OWNERS)
        .join(", ");
      log.error("a stored file is damaged", { digest, path: file.path, owners });
      try {
        log.info("a damaged file was repaired", { digest, from: await this.#repair(file, signal) });
      } catch (error) {
        signal.throwIfAborted();
        for (const { onLost } of links) await onLost?.();
        const what = `${file.path} is damaged${owners && `, and is used by ${owners}`}`;
        throw new AppError("artifact_corrupt", `${what}; it was not repaired: ${errorText(error)}`);
      }
    }
    content.setSuspect(digest, false);
  }

  /** @returns the source's id */
  async #repair(file: StoredFile, signal: AbortSignal): Promise<string> {
    const { files, content, nodes, sources } = this.#deps;
    const { path, digest } = file;
    const present = await files.manifest(file, { signal, isFresh: true }).catch(() => undefined);
    const others = nodes.all().flatMap(({ node_id }) => (node_id === nodes.self ? [] : node_id));
    // A transfer may have brought this node an intact file beside the damaged file.
    const own = content.find(digest)?.path === path ? [] : [nodes.self];
    return sources.withAny([...own, ...others], signal, async (source) => {
      const wanted = { name: digest, path, digest, size_bytes: await source.findSize(digest) };
      await new FileFetcher(this.#deps, { source, signal, onProgress: () => undefined }).repair(
        wanted,
        present?.manifest,
      );
      await files.flush(path);
      if (await this.#isIntact(file, { signal })) return source.id;
      throw new AppError("artifact_corrupt", "the disk does not keep what is written to it");
    });
  }
}
