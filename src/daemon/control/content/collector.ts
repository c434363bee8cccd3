/**
 * Removes the stored content that no owner links. What a sandbox or volume has left behind in a
 * move has a link that expires, because a drain is often followed by a return.
 */
import { z } from "zod";
import {
  KeyedLock,
  OWNER_PREFIX,
  isSharedContent,
  transferFileSchema,
  type MoveTicket,
  type TransferFile,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RESYNC_MS, RETRY, WorkQueue } from "../../../system/work/work-queue.ts";

const PREFIX = "kept-content/";
const KEPT_MS = 60 * 60_000;
const SETTLE_MS = 200;
/**
 * Every deletion of a sandbox removes links, so a busy node would otherwise never stop collecting.
 */
const MIN_PERIOD_MS = 2_000;
/** A run examines every stored file, so a large store gets longer pauses. */
const PAUSE_MS_PER_FILE = 1;

const rowSchema = z.object({
  at: z.number(),
  epoch: z.number(),
  files: z.array(transferFileSchema.extend({ name: z.string() })),
});

type CollectorDeps = NodeDeps<"nodeId" | "clock" | "catalog" | "records" | "content" | "queues">;

export class ContentCollector {
  readonly #deps: CollectorDeps;
  /** A run must not remove what a row that it has not read keeps. */
  readonly #lock = new KeyedLock();

  constructor(deps: CollectorDeps) {
    this.#deps = deps;
  }

  start(): WorkQueue {
    const { nodeId, clock, catalog, content, queues } = this.#deps;
    let pauseMs = SETTLE_MS;
    let releaseRunAt = -Infinity;
    const onRelease = (): void => {
      const now = clock.monotonic();
      if (releaseRunAt <= now) releaseRunAt = Math.max(now + pauseMs, releaseRunAt + MIN_PERIOD_MS);
      queue.addAfter(releaseRunAt - now);
    };
    const queue: WorkQueue = queues.start({
      name: "content-collection",
      resyncMs: RESYNC_MS,
      retry: RETRY.bulk,
      watch: () => [
        content.onRelease(onRelease),
        catalog.subscribe(({ kind, owner, id, value }) => {
          const isOwnerGone = value === undefined && id.startsWith(OWNER_PREFIX);
          if (isOwnerGone || (kind === "replica" && owner === nodeId)) queue.addAfter(pauseMs);
        }),
      ],
      list: () => [""],
      run: async () => {
        await this.collect();
        pauseMs = SETTLE_MS + PAUSE_MS_PER_FILE * content.list().length;
      },
    });
    return queue;
  }

  /** Keeps the files for an hour, or until their subject is back or deleted, or space is short. */
  keep({ record_id, epoch }: MoveTicket, all: readonly TransferFile[]): Promise<void> {
    const { catalog, clock } = this.#deps;
    const files = all.filter(isSharedContent);
    if (files.length === 0) return Promise.resolve();
    return this.#lock.run("", () =>
      catalog.table("setting").put(PREFIX + record_id, { at: clock.now(), epoch, files }),
    );
  }

  async listKept(recordId: string): Promise<TransferFile[]> {
    return (
      rowSchema.safeParse(await this.#deps.catalog.table("setting").get(PREFIX + recordId)).data
        ?.files ?? []
    );
  }

  /**
   * @param options.isUrgent also removes the links that would expire later
   * @returns the bytes that have become free
   */
  collect({ isUrgent = false } = {}): Promise<number> {
    const { nodeId, catalog, records, clock, content } = this.#deps;
    const table = catalog.table("setting");
    return this.#lock.run("", async () => {
      const kept = new Set<string>();
      const ended: string[] = [];
      for await (const [key, value] of table.range({ prefix: PREFIX })) {
        const { at = 0, epoch = 0, files = [] } = rowSchema.safeParse(value).data ?? {};
        const owner = records.get("owner", key.slice(PREFIX.length));
        // This node's copy of the record may not have the move yet.
        const isAway = owner !== undefined && (owner.node_id !== nodeId || owner.epoch <= epoch);
        if (isUrgent || !isAway || Math.abs(clock.now() - at) > KEPT_MS) ended.push(key);
        else for (const { digest } of files) kept.add(digest);
      }
      const freed = await content.collect(kept);
      // A full disk refuses this. The next run finds the rows again.
      for (const key of ended) await table.delete(key).catch(() => undefined);
      return freed;
    });
  }
}
