/**
 * The changes of an owner record by which a subject outlives its node. The record names the latest
 * checkpoint that other holders have flushed. While that checkpoint is current, its owner changes
 * nothing without first clearing the flag by a compare-and-set. Another node may therefore take the
 * subject over by a compare-and-set alone: only one of the two can win.
 */
import { AppError } from "../base/errors.ts";
import { sandboxKeys, volumeKey } from "./identity.ts";
import { isSandboxSummary, type InventoryItem } from "./inventory.ts";
import {
  assertNotDeleted,
  type MoveTicket,
  type OwnerRecord,
  type SavedMark,
} from "./owner-record.ts";

/** The `node_id` of a record whose owner has said that it no longer has the subject. */
export const NO_OWNER = "";

/** A holder that is not a node, such as a bucket, has a colon in its id. */
export const isNodeHolder = (holderId: string): boolean => !holderId.includes(":");

/** A node that takes itself for the owner. */
export interface OwnerClaim {
  readonly node_id: string;
  readonly epoch: number;
  /** Names the subject in messages. */
  readonly label: string;
}

/** The id and the qualified names of a sandbox, or the qualified name of a volume. */
export const itemKeys = (item: InventoryItem): string[] =>
  isSandboxSummary(item) ? sandboxKeys(item) : [volumeKey(item)];

/** @throws AppError fenced */
function assertOwner(record: OwnerRecord | undefined, { node_id, epoch, label }: OwnerClaim): void {
  if (record === undefined || record.epoch < epoch) return;
  // A volume can reach one epoch twice: under its own record, and under that of a sandbox.
  if (record.epoch === epoch && [node_id, NO_OWNER].includes(record.node_id)) return;
  const what = `${node_id} has an outdated copy of ${label}: another node has taken it over`;
  throw new AppError("fenced", what);
}

/**
 * Ends the owner's promise, and any save that is under way.
 * @returns undefined if the record can stay
 * @throws AppError fenced
 */
export function beginChange(
  record: OwnerRecord | undefined,
  owner: OwnerClaim,
): OwnerRecord | undefined {
  assertNotDeleted(record, owner.label);
  assertOwner(record, owner);
  if (record === undefined) return undefined;
  const { saving: _saving, saved, ...rest } = record;
  const { node_id, epoch } = owner;
  return { ...rest, node_id, epoch, ...(saved && { saved: { ...saved, is_current: false } }) };
}

/** From now on only this checkpoint can be committed. @throws AppError fenced */
export function beginSave(
  record: OwnerRecord | undefined,
  owner: OwnerClaim,
  checkpointId: string,
): OwnerRecord {
  assertNotDeleted(record, owner.label);
  const { node_id, epoch } = owner;
  // A volume has moved under its sandbox's record, and may have changed.
  const before = record?.epoch === epoch ? record : beginChange(record, owner);
  return { stale: [], ...before, node_id, epoch, saving: checkpointId };
}

/** Returns undefined if the save was given up, or is committed already. */
export function commitSave(
  record: OwnerRecord | undefined,
  saved: SavedMark,
): OwnerRecord | undefined {
  if (record?.saving !== saved.checkpoint_id || record.epoch !== saved.epoch) return undefined;
  const { saving: _saving, ...rest } = record;
  return { ...rest, saved };
}

/**
 * Forgets the checkpoint, so that a deleted subject stays deleted.
 * @param isDeletion former owners must then remove their versions, even those with later changes
 * @throws AppError fenced
 */
export function dropSaved(
  record: OwnerRecord | undefined,
  owner: OwnerClaim,
  isDeletion = false,
): OwnerRecord | undefined {
  if (record?.deleted_by !== undefined) return undefined;
  const changed = beginChange(record, owner);
  if (changed === undefined) return undefined;
  const { saved: _saved, ...rest } = changed;
  return isDeletion && rest.superseded?.length ? { ...rest, deleted_by: owner.node_id } : rest;
}

/** Reports whether a holder must keep the checkpoint. Once false, it stays false. */
export const needsCheckpoint = (
  record: OwnerRecord | undefined,
  checkpointId: string,
  holderId: string,
): boolean =>
  record?.saving === checkpointId ||
  (record?.saved?.checkpoint_id === checkpointId && record.saved.holders.includes(holderId));

export const withoutHolder = (saved: SavedMark, holderId: string): SavedMark => ({
  ...saved,
  holders: saved.holders.filter((holder) => holder !== holderId),
});

/** An owner that has lost the subject cannot run it, so any checkpoint of it may be taken over. */
export const mayTakeOver = ({ node_id, saved }: OwnerRecord): boolean =>
  saved !== undefined && (saved.is_current || node_id === NO_OWNER);

/**
 * Commits a move that its source knows nothing about.
 * @param isForced an operator says that the owner's guest does not run
 * @returns undefined if the record has changed since the checkpoint was chosen
 */
export function commitTakeover(
  record: OwnerRecord | undefined,
  { move_id, epoch, from, to }: MoveTicket,
  checkpointId: string,
  isForced: boolean,
): OwnerRecord | undefined {
  if (record?.saved?.checkpoint_id !== checkpointId) return undefined;
  if (record.epoch !== epoch || record.node_id !== from) return undefined;
  if (!isForced && !mayTakeOver(record)) return undefined;
  const { open: _open, saving: _saving, saved, superseded = [], ...rest } = record;
  const isOther = (nodeId: string): boolean => nodeId !== to && nodeId !== from;
  const former = from === NO_OWNER ? [] : [from];
  const { is_current: is_unchanged, taken_at, volumes } = saved;
  return {
    ...rest,
    node_id: to,
    epoch: epoch + 1,
    committed: move_id,
    stale: [...record.stale.filter(isOther), ...former],
    superseded: [
      ...superseded.filter(({ node_id }) => isOther(node_id)),
      ...former.map((node_id) => ({ node_id, epoch, is_unchanged, taken_at, volumes })),
    ],
    // The new owner's copy becomes the subject itself.
    saved: withoutHolder(saved, to),
  };
}
