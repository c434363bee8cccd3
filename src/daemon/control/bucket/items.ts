/** What a cluster keeps in the bucket, for each kind in one form. */
import type { BucketEntry, EntryKey } from "./layout.ts";

export interface BucketItem extends EntryKey {
  /** The id that operators know. */
  readonly id: string;
  readonly project?: string | undefined;
  /** Its files, if they are known without reading its entry. */
  readonly digests?: readonly string[];
  /** The nodes that can upload it. */
  holders(): string[];
  /** Call it on a holder. Absent if the item is uploaded by whoever makes it. */
  readonly upload?: (signal: AbortSignal) => Promise<void>;
}

export interface ItemSource {
  readonly kind: BucketEntry["kind"];
  /** What is in use, also if no node has it now. */
  list(): BucketItem[];
  /** Returns, for the entries of its kind that are no longer used, how long each has to stay. */
  findUnused(entries: readonly BucketEntry[]): Promise<[BucketEntry, number][]>;
}

export const itemKey = ({ kind, subject, version }: EntryKey): string =>
  `${kind}/${subject}/${version}`;

/** For kinds that an older backup may name, so that their entries stay for a grace period. */
export function keptForBackups(
  items: readonly BucketItem[],
  entries: readonly BucketEntry[],
  graceMs: number,
): [BucketEntry, number][] {
  const used = new Set(items.map(itemKey));
  return entries.filter((entry) => !used.has(itemKey(entry))).map((entry) => [entry, graceMs]);
}
