/**
 * The stored form of records: a version marker, a colon, JSON. A codec validates a value when
 * writing and when reading it, so that no invalid value gets in or out.
 */
import { z } from "zod";
import { AppError, ENTRY_SCHEMAS, type EntryKind, type EntryValues } from "../domain/index.ts";
import { parserOfSimilar } from "./similar.ts";

/** Only a newer release writes a higher version. */
export const ROW_VERSION = 1;

export interface Codec<T> {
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

/** @param parse returns the value if it fits the schema, and throws otherwise. */
export function defineCodec<T>(name: string, parse: (value: unknown) => T): Codec<T> {
  return {
    encode(value) {
      try {
        return `${ROW_VERSION}:${JSON.stringify(parse(value))}`;
      } catch (cause) {
        throw new AppError("internal", `the ${name} to store does not fit its schema`, { cause });
      }
    },
    decode(text) {
      const version = storedVersion(text);
      if (version > ROW_VERSION) throw tooNew(`the ${name}`, version, ROW_VERSION);
      try {
        if (Number.isNaN(version)) throw new Error("no version marker");
        return parse(JSON.parse(text.slice(text.indexOf(":") + 1)));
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

/** A compiled schema is several times faster, but compiling would slow a small node's start. */
const COMPILE_AFTER = 500;
const parsers = new Map<EntryKind, { schema: z.ZodType<EntryValues[EntryKind]>; uses: number }>();

/** Compiling these schemas blocks for 50 ms, so do it only while the daemon starts. */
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
): Codec<EntryRow> => defineCodec(`${kind} entry`, parseRow(parseValue));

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
export const encodeCanonicalRow = (row: EntryRow): string =>
  `${ROW_VERSION}:${JSON.stringify(row)}`;
