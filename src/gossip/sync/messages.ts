/** Messages between catalogs: entries, their headers, and requests of the feed. */
import { z } from "zod";
import { ENTRY_SCHEMAS, type Entry, type EntryKind } from "../../domain/index.ts";
import { decodeJson } from "../ports/json-body.ts";

export { encodeJson as encode } from "../ports/json-body.ts";

const name = z.string().min(1).max(512);
const version = z.number().int().positive();

/**
 * An entry. Without `x` it is a tombstone. `at` is the wall-clock time of its creation, for
 * measuring delays.
 */
export const wireEntrySchema = z.looseObject({
  o: name,
  k: z.string().max(64),
  i: name,
  n: version,
  x: z.unknown().optional(),
  at: z.number().optional(),
});
export type WireEntry = z.infer<typeof wireEntrySchema>;

const headerSchema = z.tuple([name, z.string().max(64), name, version]);
export type WireHeader = z.infer<typeof headerSchema>;

export const batchSchema = z.looseObject({
  v: z.literal(1),
  /** State hash of the sender's catalog with these entries. */
  h: z.string().max(128),
  e: z.array(wireEntrySchema).max(10_000),
});

export const feedRequestSchema = z.discriminatedUnion("q", [
  z.looseObject({ v: z.literal(1), q: z.literal("state"), h: z.string().max(128) }),
  z.looseObject({
    v: z.literal(1),
    q: z.literal("headers"),
    since: z.number().int().nonnegative(),
  }),
  z.looseObject({
    v: z.literal(1),
    q: z.literal("values"),
    keys: z.array(z.tuple([name, z.string().max(64), name])).max(2_000),
  }),
  /** Queries which of these deletions the receiver can't undo. */
  z.looseObject({
    v: z.literal(1),
    q: z.literal("settled"),
    keys: z.array(z.tuple([name, z.string().max(64), name, version])).max(2_000),
    /** The member to which the receiver passes the request on. */
    target: name.optional(),
  }),
  /** Notifies the receiver that it lacks something and should fetch it. */
  z.looseObject({ v: z.literal(1), q: z.literal("pull") }),
]);
export type FeedRequest = z.infer<typeof feedRequestSchema>;

export const stateResponseSchema = z.looseObject({
  h: z.string().max(128),
  /** Id of the feed. It changes when the peer's catalog is replaced. */
  feed: z.string().max(128),
  seq: z.number().int().nonnegative(),
  /** Wall-clock time of the peer. */
  now: z.number().optional(),
});
export const headersResponseSchema = z.looseObject({
  headers: z.array(headerSchema),
  /** Last sequence of this page, and whether there are more pages. */
  seq: z.number().int().nonnegative(),
  more: z.boolean(),
});
export const settledResponseSchema = z.looseObject({
  ok: z.array(z.boolean()),
  /** For how many milliseconds each tombstone has existed, or null if the node lacks it. */
  ages: z.array(z.number().nonnegative().nullable()),
  /** Whether all members are known to have confirmed each deletion. */
  final: z.array(z.boolean()),
  target: name.optional(),
});
export type SettledResponse = z.infer<typeof settledResponseSchema>;
export type SettledRequest = Pick<Extract<FeedRequest, { q: "settled" }>, "keys" | "target">;
export const valuesResponseSchema = z.looseObject({ e: z.array(wireEntrySchema) });

/** @throws AppError wire_invalid */
export const decode = <T>(schema: z.ZodType<T>, body: Uint8Array): T =>
  decodeJson(schema, body, "a message about the catalog");

export const toWire = (entry: Entry, at?: number): WireEntry => ({
  o: entry.owner,
  k: entry.kind,
  i: entry.id,
  n: entry.version,
  ...(entry.value === undefined ? {} : { x: entry.value }),
  ...(at === undefined ? {} : { at }),
});

/** Result for a received entry: usable, of a kind that this node does not know, or invalid. */
export type Parsed = { readonly entry: Entry } | "unknown" | "invalid";

export function fromWire({ o, k, i, n, x }: WireEntry): Parsed {
  if (!Object.hasOwn(ENTRY_SCHEMAS, k)) return "unknown";
  const kind = k as EntryKind;
  if (x === undefined) return { entry: { owner: o, kind, id: i, version: n } };
  const { success, data } = ENTRY_SCHEMAS[kind].safeParse(x);
  return success ? { entry: { owner: o, kind, id: i, version: n, value: data } } : "invalid";
}
