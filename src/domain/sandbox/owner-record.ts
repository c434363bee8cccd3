/**
 * The record that says which node owns a sandbox or volume that has begun to move, or has
 * copies (saved-checkpoint.ts), or was deleted while a node that has it was absent.
 *
 * The owner opens a move in it. The move is then decided by one
 * compare-and-set: the target commits it, which raises the epoch, or either side aborts it. Both
 * sides act only on that decision.
 */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { shortTextSchema } from "../base/schema-fields.ts";
import { inventoryItemSchema } from "./inventory.ts";

const savedMarkSchema = z.looseObject({
  checkpoint_id: shortTextSchema,
  /** The epoch of the owner that has taken it. */
  epoch: z.number().int().nonnegative(),
  taken_at: z.string(),
  /** The subject has not changed since, and its owner clears this before it does. */
  is_current: z.boolean(),
  holders: z.array(shortTextSchema),
  /** Stands in for the subject when its owner is no member any more. */
  item: inventoryItemSchema,
  /** Qualified names of the volumes in it. */
  volumes: z.array(shortTextSchema),
  /** Digest of the subject's rows, which also change while its files do not. */
  rows: z.string(),
  /** Size of a sandbox's own files in it. Absent if unknown. */
  size_bytes: z.number().nonnegative().optional(),
});
export type SavedMark = z.infer<typeof savedMarkSchema>;

const supersededSchema = z.looseObject({
  node_id: shortTextSchema,
  epoch: z.number().int().nonnegative(),
  /** Its copy has nothing that the checkpoint lacked. */
  is_unchanged: z.boolean(),
  taken_at: z.string(),
  volumes: z.array(shortTextSchema),
});

export const ownerRecordSchema = z.looseObject({
  node_id: shortTextSchema,
  /** The subject's `move_count`. */
  epoch: z.number().int().nonnegative(),
  /** The move that has made the node the owner. */
  committed: shortTextSchema.optional(),
  /** The move that its target may commit. */
  open: shortTextSchema.optional(),
  /** Former owners that may still have a copy. The record stays until they have removed it. */
  stale: z.array(shortTextSchema),
  /** Those of them from which the subject was taken over in their absence. */
  superseded: z.array(supersededSchema).optional(),
  /** The checkpoint that is on its way to its holders. */
  saving: shortTextSchema.optional(),
  /** The latest checkpoint that holders have flushed. */
  saved: savedMarkSchema.optional(),
  /** The node that has deleted the subject. Any node that still has the subject removes it. */
  deleted_by: shortTextSchema.optional(),
});
export type OwnerRecord = z.infer<typeof ownerRecordSchema>;

/**
 * Reports whether a subject may still exist although a search of all nodes has not found it: the
 * subject was moving during the search, or can return from a copy. The record alone does not tell,
 * because the record of an earlier move outlasts a subject that was lost with a disk.
 * @param before the record before the search
 * @param after the record after the search
 */
export const mayHaveBeenMissed = (
  before: OwnerRecord | undefined,
  after: OwnerRecord | undefined,
): boolean =>
  before?.epoch !== after?.epoch ||
  [before, after].some((record) => record?.open !== undefined || record?.saved !== undefined);

export const OWNER_PREFIX = "owner-";

/** An id or name may be used again, so the time of the creation is part of the record's id. */
export const ownerRecordId = (kind: "sandbox" | "volume", key: string, createdAt: string): string =>
  `${OWNER_PREFIX}${kind}-${key.replace("/", ".")}-${Date.parse(createdAt)}`;

/** Returns the sandbox's id, or the volume's qualified name. */
export const parseOwnerRecordId = (recordId: string): string =>
  recordId.replace(/^owner-\w+-|-\d+$/g, "").replace(".", "/");

/** What both sides of a move know about it. */
export const moveTicketSchema = z.object({
  move_id: z.uuid(),
  record_id: shortTextSchema,
  /** The epoch before the move. */
  epoch: z.number().int().nonnegative(),
  from: shortTextSchema,
  to: shortTextSchema,
});
export type MoveTicket = z.infer<typeof moveTicketSchema>;

/** @throws AppError fenced */
export function assertNotDeleted(record: OwnerRecord | undefined, label: string): void {
  if (record?.deleted_by !== undefined) throw new AppError("fenced", `${label} was deleted`);
}

/**
 * Deletes a subject without its owner, and aborts its move and its save. The epoch stays: the source
 * of a move would take a higher epoch for a commit, and remove the sandbox's volumes as well.
 * @param owner the subject's last known node and epoch
 */
export function markDeleted(
  record: OwnerRecord | undefined,
  { node_id, epoch }: Pick<MoveTicket, "epoch"> & { readonly node_id: string },
  by: string,
): OwnerRecord {
  const before: OwnerRecord = record ?? { node_id, epoch, stale: [] };
  const { open: _open, saving: _saving, saved: _saved, superseded = [], ...rest } = before;
  return {
    ...rest,
    stale: [...new Set([...before.stale, node_id])],
    superseded: superseded.filter((entry) => entry.node_id !== node_id),
    deleted_by: by,
  };
}

/** @throws AppError fenced if the source has only an outdated copy */
export function openMove(record: OwnerRecord | undefined, move: MoveTicket): OwnerRecord {
  assertNotDeleted(record, parseOwnerRecordId(move.record_id));
  if (record !== undefined && record.epoch > move.epoch) {
    const what = `${move.from} has an outdated copy: ${record.node_id} has taken over since`;
    throw new AppError("fenced", what);
  }
  return { stale: [], ...record, node_id: move.from, epoch: move.epoch, open: move.move_id };
}

/** Returns undefined if the move is decided already. */
export function commitMove(
  record: OwnerRecord | undefined,
  { move_id, epoch, from, to }: MoveTicket,
): OwnerRecord | undefined {
  if (record?.open !== move_id || record.epoch !== epoch) return undefined;
  const { open: _open, ...rest } = record;
  const stale = [...record.stale.filter((nodeId) => nodeId !== to && nodeId !== from), from];
  const superseded = record.superseded?.filter(({ node_id }) => node_id !== to);
  const moved = { ...rest, node_id: to, epoch: epoch + 1, committed: move_id, stale };
  return superseded === undefined ? moved : { ...moved, superseded };
}

/** Returns undefined if the move is decided already. */
export function abortMove(
  record: OwnerRecord | undefined,
  { move_id }: Pick<MoveTicket, "move_id">,
): OwnerRecord | undefined {
  if (record?.open !== move_id) return undefined;
  const { open: _open, ...rest } = record;
  return rest;
}

/**
 * Reports whether the move was committed, as one of its sides must see it. The source may read the
 * record after further moves. The target cannot: it moves nothing on before it has settled this
 * one.
 */
export const isCommitted = (
  record: OwnerRecord | undefined,
  move: MoveTicket,
  self: string,
): boolean =>
  self === move.from ? (record?.epoch ?? 0) > move.epoch : record?.committed === move.move_id;
