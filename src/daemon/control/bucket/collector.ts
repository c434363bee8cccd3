/**
 * Removes what no cluster uses from the bucket: this cluster's entries, then files that no entry of
 * any cluster names, then packs that no file names. Each must have been found unused for a while.
 *
 * That time is the sum of what collectors have measured with monotonic clocks, so no wrong wall
 * clock shortens it, and it does not pass while the cluster is down.
 *
 * An upload first announces its files, and then checks which of them exist. The collector first
 * removes an index, then reads the announcements again, and puts back what they name. So one of the
 * two notices the other. A file's packs outlast its index by `settleMs`.
 */
import type { NodeDeps } from "../deps/node-deps.ts";
import type { BucketFiles } from "./bucket-files.ts";
import { forAll, ignoreDamage, type EncryptedBucket } from "./encrypted-bucket.ts";
import type { Entries } from "./entries.ts";
import {
  COLLECTION,
  DAMAGED,
  ENTRIES,
  FILES,
  PACKS,
  STARTS,
  UPLOADS,
  collectionSchema,
  fileIndexSchema,
  folderOf,
  listObjects,
  uploadSchema,
  type BucketEntry,
} from "./layout.ts";

const HOUR_MS = 3_600_000;
/** An announcement this old was left by a node that has died. */
const ABANDONED_MS = 7 * 24 * HOUR_MS;

export interface CollectorDeps extends NodeDeps<"clock" | "log"> {
  readonly bucket: EncryptedBucket;
  readonly files: BucketFiles;
  readonly entries: Entries;
  readonly ownFolder: () => Promise<string>;
  /** Returns, for this cluster's entries that it no longer uses, how long each has to stay. */
  readonly findUnused: (own: readonly BucketEntry[]) => Promise<ReadonlyMap<BucketEntry, number>>;
  readonly graceMs: number;
}

/** Remembers since when objects have been unused. Those that a pass does not name start anew. */
class UnusedTimes {
  readonly next: Record<string, number> = {};
  readonly #before: Readonly<Record<string, number>>;
  readonly #ageMs: number;

  constructor(before: Readonly<Record<string, number>>, ageMs: number) {
    this.#before = before;
    this.#ageMs = ageMs;
  }

  isDue(name: string, keptMs: number): boolean {
    const since = this.#before[name] ?? this.#ageMs;
    const isDue = this.#ageMs - since >= keptMs;
    if (!isDue) this.next[name] = since;
    return isDue;
  }
}

export class Collector {
  readonly #deps: CollectorDeps;
  readonly #settleMs: number;
  /** The age at this node's last pass, and its monotonic clock then. */
  #last: { readonly ageMs: number; readonly at: number } | undefined;
  /** By the index's name: the packs in its own folder when it was read, and what it names. */
  #indexes = new Map<string, { readonly packs: string; readonly objects: readonly string[] }>();

  constructor(deps: CollectorDeps) {
    this.#deps = deps;
    this.#settleMs = Math.min(Math.max(1, deps.graceMs), HOUR_MS);
  }

  /**
   * Call it only on a node that knows all of the cluster's records.
   * @throws AppError bucket_unavailable, no_quorum; artifact_corrupt and upgrade_incomplete for an
   * object that cannot be read, and so may name any file
   */
  async pass(): Promise<void> {
    const { bucket, ownFolder, clock, log } = this.#deps;
    const folder = await ownFolder();
    const saved = await bucket.getJson(COLLECTION + folder, collectionSchema).catch(ignoreDamage);
    const at = clock.monotonic();
    const measured = this.#last === undefined ? 0 : this.#last.ageMs + at - this.#last.at;
    // Not the sum: two nodes that collect at once would count the same time twice.
    const ageMs = Math.max(saved?.age_ms ?? 0, measured);
    this.#last = { ageMs, at };
    const times = new UnusedTimes(saved?.unused ?? {}, ageMs);
    const entries = await this.#collectEntries(folder, times);
    const files = await this.#collectFiles(times);
    const packs = await this.#collectPacks(times);
    await this.#collectStartLists(times);
    await bucket.putJson(COLLECTION + folder, { format: 1, age_ms: ageMs, unused: times.next });
    if (entries + files + packs === 0) return;
    log.info("unused objects were removed from the bucket", { entries, files, packs });
  }

  async #collectEntries(folder: string, times: UnusedTimes): Promise<number> {
    const { bucket, entries, findUnused } = this.#deps;
    const abandoned = (await bucket.list(UPLOADS)).filter((upload) =>
      times.isDue(upload, ABANDONED_MS),
    );
    await forAll(abandoned, (name) => bucket.remove(name));
    await entries.listing.refresh();
    const names = entries.listing.all().filter((name) => folderOf(name) === folder);
    const unused = await findUnused(await entries.readAll(names));
    const due = [...unused]
      .map(([entry, keptMs]) => ({ name: entries.nameOf(folder, entry), keptMs }))
      .filter(({ name, keptMs }) => times.isDue(name, keptMs));
    await forAll(due, ({ name }) => entries.remove(name));
    return due.length;
  }

  /** Returns the names of the indexes that uploads under way announce. */
  async #listAnnounced(): Promise<Set<string>> {
    const { bucket, files } = this.#deps;
    const uploads = await forAll(await bucket.list(UPLOADS), (name) =>
      bucket.getJson(name, uploadSchema),
    );
    return new Set(uploads.flatMap((upload) => upload?.digests ?? []).map(files.indexName));
  }

  /** Reads the announcements first, because an upload removes its own after writing its entry. */
  async #listUsedIndexes(): Promise<Set<string>> {
    const { bucket, entries, files } = this.#deps;
    const used = await this.#listAnnounced();
    const all = await entries.readAll(await bucket.list(ENTRIES));
    for (const digest of all.flatMap((bucketEntry) => bucketEntry.digests))
      used.add(files.indexName(digest));
    return used;
  }

  async #collectFiles(times: UnusedTimes): Promise<number> {
    const { bucket, files } = this.#deps;
    await files.listing.refresh();
    const listed = files.listing.all();
    const used = await this.#listUsedIndexes();
    const due = listed.filter(
      (name) => !used.has(name.replace(DAMAGED, "")) && times.isDue(name, this.#settleMs),
    );
    if (due.length === 0) return 0;
    const removed = new Map<string, Uint8Array>();
    await forAll(due, async (name) => {
      const bytes = await bucket.getRaw(name);
      if (bytes !== undefined) removed.set(name, bytes);
      await bucket.remove(name);
      files.listing.note(name, false);
    });
    const usedNow = await this.#listUsedIndexes();
    const wanted = [...removed].filter(([name]) => usedNow.has(name.replace(DAMAGED, "")));
    await forAll(wanted, async ([name, bytes]) => {
      if (!(await bucket.exists(name))) await bucket.putRaw(name, bytes);
      files.listing.note(name, true);
    });
    return removed.size - wanted.length;
  }

  async #collectPacks(times: UnusedTimes): Promise<number> {
    const { bucket } = this.#deps;
    // In this order, a listed pack's upload is either still announced, or has written its index.
    const packs = await bucket.list(PACKS);
    const announced = await this.#listAnnounced();
    const names = (await bucket.list(FILES)).filter((name) => !name.endsWith(DAMAGED));
    const known = await this.#readIndexes(names, packs);
    const used = new Set(known.flatMap(({ objects }) => objects));
    // What an unreadable index names is unknown, so at least the packs of its own folder stay.
    const unread = known.filter(({ objects }) => objects.length === 0).map(({ name }) => name);
    const kept = new Set([...announced, ...unread]);
    const isUnused = (name: string) => !used.has(name) && !kept.has(FILES + folderOf(name));
    const due = packs.filter((name) => isUnused(name) && times.isDue(name, this.#settleMs));
    await forAll(due, (name) => bucket.remove(name));
    await this.#markIncomplete(known, new Set(packs));
    return due.length;
  }

  /** A list may be written before its image is uploaded. */
  async #collectStartLists(times: UnusedTimes): Promise<void> {
    const { bucket, files } = this.#deps;
    const due = (await bucket.list(STARTS)).filter(
      (name) => !files.listing.has(FILES + folderOf(name)) && times.isDue(name, this.#settleMs),
    );
    await forAll(due, (name) => bucket.remove(name));
  }

  /** Reads only indexes that may have changed: every upload adds a table to the file's folder. */
  async #readIndexes(names: readonly string[], packs: readonly string[]) {
    const byIndex = new Map<string, string>();
    for (const name of packs) {
      const index = FILES + folderOf(name);
      byIndex.set(index, `${byIndex.get(index) ?? ""} ${name}`);
    }
    const cached = this.#indexes;
    this.#indexes = new Map();
    return forAll(names, async (name) => {
      const own = byIndex.get(name) ?? "";
      const before = cached.get(name);
      const objects = before?.packs === own ? before.objects : await this.#readObjects(name);
      // A pack that the index does not name may be that of an upload that is about to replace it.
      const isSettled = own.split(" ").every((pack) => pack === "" || objects.includes(pack));
      if (isSettled && objects.length > 0) this.#indexes.set(name, { packs: own, objects });
      return { name, objects };
    });
  }

  /** @returns none if the index is damaged or gone */
  async #readObjects(name: string): Promise<string[]> {
    const index = await this.#deps.bucket.getJson(name, fileIndexSchema).catch(ignoreDamage);
    return index === undefined ? [] : listObjects(index);
  }

  /** Finds files that have lost objects, for example to a lifecycle rule of the bucket. */
  async #markIncomplete(
    known: readonly { readonly name: string; readonly objects: readonly string[] }[],
    listed: ReadonlySet<string>,
  ): Promise<void> {
    const { bucket, files } = this.#deps;
    for (const { name, objects } of known) {
      const unlisted = objects.filter((key) => !listed.has(key));
      if (files.listing.has(name + DAMAGED)) continue;
      // The pack may be newer than the listing.
      const isLacking = (await forAll(unlisted, (key) => bucket.exists(key))).includes(false);
      const isDamaged = isLacking || objects.length === 0;
      if (isDamaged && (await bucket.exists(name))) await files.markDamaged(name);
    }
  }
}
