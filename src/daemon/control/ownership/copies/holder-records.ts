/** What a holder of checkpoints reads and changes in their owner records. */
import { NO_OWNER, needsCheckpoint, withoutHolder } from "../../../../domain/index.ts";
import type { Records } from "../../records/records.ts";
import { toMark, type CheckpointRef, type SavedCheckpoint } from "./holder.ts";

type Updates = Pick<Records, "update">;

/**
 * Asks a quorum whether the holder must keep the checkpoint. False is final. @throws no_quorum
 */
export async function isCheckpointNeeded(
  records: Updates,
  { record_id, checkpoint_id }: CheckpointRef,
  holderId: string,
): Promise<boolean> {
  const record = await records.update("owner", record_id, () => undefined);
  return needsCheckpoint(record, checkpoint_id, holderId);
}

/**
 * Creates a record without an owner for a checkpoint from a lost cluster, so that a node takes
 * the subject over. Does nothing if the subject has a record.
 */
export async function restoreCheckpoint(
  records: Updates,
  saved: SavedCheckpoint,
  holderId: string,
): Promise<void> {
  const mark = toMark(saved, [holderId], false);
  const record = { node_id: NO_OWNER, epoch: saved.epoch, stale: [], saved: mark };
  await records.update("owner", saved.record_id, (now) => (now ? undefined : record));
}

/** Notes that a holder has lost the checkpoint, so that the owner saves its subject again. */
export async function forgetHolder(
  records: Updates,
  { record_id, checkpoint_id }: CheckpointRef,
  holderId: string,
): Promise<void> {
  await records.update("owner", record_id, (now) =>
    now?.saved?.checkpoint_id === checkpoint_id
      ? { ...now, saved: withoutHolder(now.saved, holderId) }
      : undefined,
  );
}
