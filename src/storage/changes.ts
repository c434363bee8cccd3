/**
 * Rows of the change feed, which map a local sequence to the entry that changed. Only the latest
 * change of an entry has a row: the batch that writes the entry also writes its new row and deletes
 * the previous row.
 */
import { ROW_VERSION, encodeCanonicalRow, isEntryKind, type Codec, defineCodec } from "./codec.ts";
import type { Database, Operation } from "./database.ts";
import type { Held, HeldEntries } from "./held.ts";
import {
  SPACES,
  changeKey,
  entryKey,
  keyWithoutSpace,
  spaceRange,
  type EntryAddress,
} from "./spaces.ts";

const addressCodec: Codec<readonly string[]> = defineCodec("change", (value) => {
  if (!Array.isArray(value) || value.length !== 3) throw new TypeError("not three names");
  return value.map((part) => {
    if (typeof part !== "string") throw new TypeError("a name is not text");
    return part;
  });
});

const encodeAddress = ({ kind, id, owner }: EntryAddress): string =>
  addressCodec.encode([kind, id, owner]);

function decodeAddress(text: string): EntryAddress | undefined {
  const [kind = "", id = "", owner = ""] = addressCodec.decode(text);
  return isEntryKind(kind) ? { kind, id, owner } : undefined;
}

/**
 * Operations of one change: writes the entry and its feed row, and deletes its previous feed row.
 */
export function changeOperations(held: Held, previousSequence: number | undefined): Operation[] {
  const { entry, sequence } = held;
  const { version, value } = entry;
  const row = { version, sequence, ...(value === undefined ? {} : { value }) };
  const operations: Operation[] = [
    { type: "put", key: entryKey(entry), value: encodeCanonicalRow(row) },
    { type: "put", key: changeKey(sequence), value: encodeAddress(entry) },
  ];
  if (previousSequence !== undefined && previousSequence !== sequence) {
    operations.push({ type: "del", key: changeKey(previousSequence) });
  }
  return operations;
}

/**
 * Held entries in the order of their latest change, after `since`. Skips a row that is ahead of
 * memory (its batch has just been written) and a row whose entry has changed again: a later call
 * returns both.
 */
export async function readChanges(
  database: Database,
  held: HeldEntries,
  since: number,
  limit: number,
): Promise<Held[]> {
  const found: Held[] = [];
  const range = { gt: changeKey(since), lt: spaceRange(SPACES.change).lt };
  for await (const page of database.pages(range)) {
    for (const [key, value] of page) {
      if (found.length >= limit) return found;
      const address = decodeAddress(value);
      const current = address === undefined ? undefined : held.get(address);
      if (current?.sequence === Number(keyWithoutSpace(key))) found.push(current);
    }
  }
  return found;
}

/** Returns operations that make the feed's rows agree with the entries; none when they do. */
export async function repairOperations(
  database: Database,
  held: HeldEntries,
): Promise<{ operations: Operation[]; highest: number }> {
  const operations: Operation[] = [];
  const unlisted = new Map<number, EntryAddress>();
  let highest = 0;
  for (const { entry, sequence } of held.all()) {
    unlisted.set(sequence, entry);
    highest = Math.max(highest, sequence);
  }
  for await (const page of database.pages(spaceRange(SPACES.change))) {
    for (const [key, value] of page) {
      const sequence = Number(keyWithoutSpace(key));
      highest = Math.max(highest, sequence);
      const isRight =
        isPlainly(value, unlisted.get(sequence)) || findSequence(value, held) === sequence;
      if (isRight) unlisted.delete(sequence);
      else operations.push({ type: "del", key });
    }
  }
  for (const [sequence, address] of unlisted) {
    operations.push({ type: "put", key: changeKey(sequence), value: encodeAddress(address) });
  }
  return { operations, highest };
}

/** Recognises the row of an address without escapes, which is faster than parsing it. */
const isPlainly = (value: string, address: EntryAddress | undefined): boolean =>
  address !== undefined &&
  value === `${ROW_VERSION}:["${address.kind}","${address.id}","${address.owner}"]`;

function findSequence(value: string, held: HeldEntries): number | undefined {
  try {
    const address = decodeAddress(value);
    return address === undefined ? undefined : held.get(address)?.sequence;
  } catch {
    // Feed rows are only an index: an unreadable row is rebuilt from its entry.
    return undefined;
  }
}
