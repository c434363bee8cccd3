/**
 * The stored form of records: a version marker, a colon, JSON. A codec knows the current format and
 * one migration from each older version to the next. It validates a value when writing and when
 * reading it, so that no invalid value gets in or out.
 */
import { z } from "zod";
import { AppError, ENTRY_SCHEMAS, type EntryKind, type EntryValues } from "../domain/index.ts";
import { parserOfSimilar } from "./similar.ts";

export type Migration = (older: unknown) => unknown;

export interface Codec<T> {
  /** The current version. Only a newer release writes a higher one. */
  readonly version: number;
  /** The text to store. @throws AppError internal when the value does not fit its schema */
  encode(value: T): string;
  /** @throws AppError catalog_corrupt, catalog_too_new when a newer version wrote the record */
  decode(text: string): T;
}

const MARKER = /^([1-9][0-9]{0,3}):/;

/** The version of a stored text; NaN when it has no version marker. */
export const storedVersion = (text: string): number =>
  text.startsWith("1:") ? 1 : Number(MARKER.exec(text)?.[1]);

/**
 * Error for data of a newer release: only that release can work with it, so nothing may be changed.
 */
export const tooNew = (what: string, stored: number | string, known: number | string): AppError =>
  new AppError(
    "catalog_too_new",
    `${what} was stored in version ${stored}, but this release knows at most ${known}: ` +
      "install the newer release again. Nothing was changed",
    { meta: { stored_version: stored, known_version: known } },
  );

/**
 * @param migrations the first leads from version 1 to 2, and so on; the current version is their
 * number plus one.
 * @param parse returns the value if it fits the current schema, and throws otherwise.
 */
export function defineCodec<T>(
  name: string,
  parse: (value: unknown) => T,
  migrations: readonly Migration[] = [],
): Codec<T> {
  const current = migrations.length + 1;
  return {
    version: current,
    encode(value) {
      try {
        return `${current}:${JSON.stringify(parse(value))}`;
      } catch (cause) {
        throw new AppError("internal", `the ${name} to store does not fit its schema`, { cause });
      }
    },
    decode(text) {
      const version = storedVersion(text);
      if (version > current) throw tooNew(`the ${name}`, version, current);
      try {
        if (Number.isNaN(version)) throw new Error("no version marker");
        const stored: unknown = JSON.parse(text.slice(text.indexOf(":") + 1));
        if (version === current) return parse(stored);
        return parse(migrations.slice(version - 1).reduce((at, migrate) => migrate(at), stored));
      } catch (cause) {
        throw new AppError("catalog_corrupt", `a stored ${name} cannot be read`, { cause });
      }
    },
  };
}

/** Accepts any JSON value, for local tables: their owners validate the rows themselves. */
export const jsonCodec: Codec<unknown> = defineCodec("local row", (value) => {
  if (value === undefined) throw new TypeError("undefined is not a JSON value");
  return value;
});

export interface EntryRow<K extends EntryKind = EntryKind> {
  readonly version: number;
  /** Position of this change in the local feed. */
  readonly sequence: number;
  /** Absent in a tombstone. */
  readonly value?: EntryValues[K];
}

/** Migrations of each kind's value. The row around the value has had one format so far. */
const VALUE_MIGRATIONS: Record<EntryKind, readonly Migration[]> = {
  template: [],
  job: [],
  artifact: [],
  node: [],
  replica: [],
  holding: [],
  "job-progress": [],
  cluster: [],
  session: [],
  leader: [],
  tag: [],
  refs: [],
  resnapshot: [],
};

const positive = (value: unknown): number => {
  if (typeof value === "number" && Number.isSafeInteger(value) && value > 0) return value;
  throw new TypeError(`${JSON.stringify(value)} is not a positive integer`);
};

const parseRow =
  (parseValue: (value: unknown) => EntryValues[EntryKind]) =>
  (stored: unknown): EntryRow => {
    if (typeof stored !== "object" || stored === null) throw new TypeError("not an object");
    const row = stored as Record<string, unknown>;
    const version = positive(row["version"]);
    const sequence = positive(row["sequence"]);
    if (row["value"] === undefined) return { version, sequence };
    return { version, sequence, value: parseValue(row["value"]) };
  };

const migrateValue =
  (migrate: Migration): Migration =>
  (row) => {
    const { value, ...rest } = row as { value?: unknown };
    return value === undefined ? rest : { ...rest, value: migrate(value) };
  };

/** A compiled schema is several times faster, but compiling would slow a small node's start. */
const COMPILE_AFTER = 500;
const parsers = new Map<EntryKind, { schema: z.ZodType<EntryValues[EntryKind]>; uses: number }>();

/** Compiling these takes 50 ms, which only a start can afford. */
const LARGE: ReadonlySet<EntryKind> = new Set(["template", "job", "artifact"]);

/** @throws ZodError when the value does not fit the schema of its kind */
function parseEntryValue(
  kind: EntryKind,
  value: unknown,
  mayCompile = true,
): EntryValues[EntryKind] {
  let parser = parsers.get(kind);
  if (parser === undefined) parsers.set(kind, (parser = { schema: ENTRY_SCHEMAS[kind], uses: 0 }));
  if (mayCompile && ++parser.uses === COMPILE_AFTER) parser.schema = z.compile(parser.schema);
  return parser.schema.parse(value);
}

const createEntryCodec = (
  kind: EntryKind,
  parseValue = (value: unknown) => parseEntryValue(kind, value),
): Codec<EntryRow> =>
  defineCodec(`${kind} entry`, parseRow(parseValue), VALUE_MIGRATIONS[kind].map(migrateValue));

const ENTRY_CODECS = Object.fromEntries(
  Object.keys(ENTRY_SCHEMAS).map((kind) => [kind, createEntryCodec(kind as EntryKind)]),
) as Record<EntryKind, Codec<EntryRow>>;

export const isEntryKind = (kind: string): kind is EntryKind => Object.hasOwn(ENTRY_SCHEMAS, kind);

export const entryCodec = (kind: EntryKind): Codec<EntryRow> => ENTRY_CODECS[kind];

/** Like `entryCodec(kind).decode`, but faster for many rows. Their values share equal parts. */
export function entryDecoder(kind: EntryKind): (text: string) => EntryRow {
  const schema: z.ZodType<EntryValues[EntryKind]> = ENTRY_SCHEMAS[kind];
  const codec = createEntryCodec(
    kind,
    parserOfSimilar(schema, (value) => parseEntryValue(kind, value)),
  );
  return (text) => codec.decode(text);
}

/**
 * Returns the value as a later read would: validated, and a copy that nobody else can change.
 * @throws AppError internal when it does not fit the schema of its kind
 */
export function canonicalValue<K extends EntryKind>(kind: K, value: unknown): EntryValues[K] {
  try {
    return JSON.parse(
      JSON.stringify(parseEntryValue(kind, value, !LARGE.has(kind))),
    ) as EntryValues[K];
  } catch (cause) {
    throw new AppError("internal", `the ${kind} to store does not fit its schema`, { cause });
  }
}

/** Encodes a row without validation: its value must come from `canonicalValue`. */
export const encodeCanonicalRow = (kind: EntryKind, row: EntryRow): string =>
  `${VALUE_MIGRATIONS[kind].length + 1}:${JSON.stringify(row)}`;
