/** Loads a catalog: checks its schema version, reads every entry, and repairs what disagrees. */
import { AppError, type Entry, type EntryKind } from "../domain/index.ts";
import { changeOperations, repairOperations } from "./changes.ts";
import { entryDecoder, isEntryKind, jsonCodec } from "./codec.ts";
import type { Database, Operation } from "./database.ts";
import { HeldEntries, type Held } from "./held.ts";
import { assertKnownEntries, assertKnownEntry, assertKnownTables } from "./newer.ts";
import { forgetQuarantined, type Quarantine } from "./quarantine.ts";
import { checkSchema, putJson } from "./schema.ts";
import { SPACES, TABLE_SPACES, parseEntryKey, spaceKey, spaceRange } from "./spaces.ts";

const CEILING_KEY = spaceKey(SPACES.meta, "sequence-ceiling");

/**
 * Sequences are reserved in blocks of this size. Those below the stored ceiling may have been used
 * and lost with an unflushed write, so they are never used again.
 */
const SEQUENCE_BLOCK = 10_000;

export interface LoadedCatalog {
  readonly held: HeldEntries;
  /** The highest sequence that may ever have been used. */
  readonly sequence: number;
  readonly ceiling: number;
}

export const ceilingOperations = (ceiling: number): Operation[] => [putJson(CEILING_KEY, ceiling)];

export const nextCeiling = (sequence: number): number => sequence + SEQUENCE_BLOCK;

async function readCeiling(database: Database): Promise<number> {
  const text = await database.get(CEILING_KEY);
  const value = text === undefined ? 0 : jsonCodec.decode(text);
  return typeof value === "number" && Number.isSafeInteger(value) ? value : 0;
}

/** Reads every entry. Appends the operations that move unreadable rows to quarantine. */
async function readEntries(
  database: Database,
  quarantine: Quarantine,
  repairs: Operation[],
): Promise<HeldEntries> {
  const held = new HeldEntries();
  const readEntry = createEntryReader();
  for await (const page of database.pages(spaceRange(SPACES.entry))) {
    for (const [key, text] of page) {
      try {
        held.setShared(readEntry(key, text));
      } catch (error) {
        assertKnownEntry(key, text);
        repairs.push(...(await quarantine.operations(key, error)));
      }
    }
  }
  return held;
}

/** Returns a function that reads one row. It is fastest for rows in the order of their keys. */
function createEntryReader(): (key: string, text: string) => Held {
  // The same few kinds and owners come with every row, and an id with each of its owners.
  // As keys of an object they become V8's unique strings, which it compares by their address.
  const names = Object.create(null) as Record<string, string>;
  const shared = (name: string): string => (names[name] ??= name);
  const decoders: Partial<Record<EntryKind, ReturnType<typeof entryDecoder>>> = {};
  let latest: { head: string; kind: EntryKind; id: string } | undefined;
  return (key, text) => {
    const ownerAt = key.lastIndexOf("\0") + 1;
    const head = key.slice(0, ownerAt);
    if (latest?.head !== head) {
      const [kind, id] = parseEntryKey(key)?.map(shared) ?? [];
      if (kind === undefined || id === undefined || !isEntryKind(kind)) {
        throw new AppError("catalog_corrupt", "an entry's key has an unknown format");
      }
      latest = { head, kind, id };
    }
    const { kind, id } = latest;
    const owner = shared(key.slice(ownerAt));
    const { version, sequence, value } = (decoders[kind] ??= entryDecoder(kind))(text);
    const entry: Entry =
      value === undefined ? { owner, kind, id, version } : { owner, kind, id, version, value };
    return { entry, sequence };
  };
}

/**
 * Reads an open database into memory, repairs what disagrees and stores the repairs.
 * @throws AppError catalog_too_new, before anything is written
 */
export async function loadCatalog(
  database: Database,
  quarantine: Quarantine,
): Promise<LoadedCatalog> {
  const repairs = await checkSchema(database);
  await assertKnownTables(database);
  await quarantine.load();
  const held = await readEntries(database, quarantine, repairs);
  const { operations, highest } = await repairOperations(database, held);
  for (const operation of operations) repairs.push(operation);
  let sequence = Math.max(highest, await readCeiling(database));
  const restored = quarantine.restorable(held);
  repairs.push(...restored.operations);
  for (const entry of restored.entries) {
    const numbered = { entry, sequence: ++sequence };
    repairs.push(...changeOperations(numbered, held.get(entry)?.sequence));
    held.set(numbered);
  }
  const ceiling = nextCeiling(sequence);
  await database.batch([...repairs, ...ceilingOperations(ceiling)], { sync: true });
  return { held, sequence, ceiling };
}

/**
 * Drops the replicated entries and this node's promises as a voter; keeps the rows that concern
 * only this host. For a node that joins or leaves a cluster. May be interrupted and called again.
 * @throws AppError catalog_too_new, before anything is dropped
 */
export async function forgetReplicated(database: Database): Promise<void> {
  const { entry, change } = SPACES;
  await assertKnownEntries(database);
  await assertKnownTables(database);
  const forgotten = [entry, change, TABLE_SPACES.register, TABLE_SPACES.checkpoint];
  await forgetQuarantined(database, new Set(forgotten));
  for (const space of forgotten) {
    for await (const page of database.pages(spaceRange(space))) {
      await database.batch(
        page.map(([key]) => ({ type: "del" as const, key })),
        { sync: true },
      );
    }
  }
}
