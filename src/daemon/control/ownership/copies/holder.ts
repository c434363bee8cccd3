/**
 * A place that keeps checkpoints for their owners: another node, or a store outside the cluster.
 */
import { hash } from "node:crypto";
import { z } from "zod";
import {
  AppError,
  checkpointSchema,
  sortKeys,
  summarizeSandbox,
  summarizeVolume,
  volumeKey,
  type SavedMark,
} from "../../../../domain/index.ts";
import { subjectSchema, type MoveSubject } from "../moves/move-rpc.ts";
import type { ChunkSource } from "../../transfer/transfer-rpc.ts";

export const checkpointRefSchema = z.object({
  /** Also the name of a folder. */
  record_id: z.string().regex(/^owner-[\w.-]{1,200}$/),
  checkpoint_id: z.uuid(),
});
export type CheckpointRef = z.infer<typeof checkpointRefSchema>;

/** All that another node needs besides the files and the image. Has the sandbox's tokens. */
export const savedCheckpointSchema = checkpointRefSchema.extend({
  epoch: z.number().int().nonnegative(),
  taken_at: z.string(),
  subject: subjectSchema,
  checkpoint: checkpointSchema,
});
export type SavedCheckpoint = z.infer<typeof savedCheckpointSchema>;

export interface OpenedCheckpoint {
  readonly saved: SavedCheckpoint;
  readonly source: ChunkSource;
}

export interface CheckpointHolder {
  /** A node's id. The ids of other holders have a colon. */
  readonly id: string;
  /** While this is false no save waits for the holder. */
  isUp(): boolean;
  /** Resolves when the checkpoint is durable there. The earlier checkpoints stay whole. */
  store(saved: SavedCheckpoint, source: ChunkSource, signal: AbortSignal): Promise<void>;
  open(ref: CheckpointRef, signal: AbortSignal): Promise<OpenedCheckpoint>;
}

/** Changes with every field of the subject's rows. */
export const digestRows = (subject: MoveSubject): string =>
  hash("sha256", JSON.stringify(sortKeys(subject)), "base64url").slice(0, 16);

/** Describes the checkpoint for its owner record. */
export function toMark(
  { checkpoint_id, epoch, taken_at, subject, checkpoint }: SavedCheckpoint,
  holders: readonly string[],
  is_current: boolean,
): SavedMark {
  const { sandbox, volumes } = subject;
  const item = sandbox
    ? summarizeSandbox(sandbox.info)
    : volumes[0] && summarizeVolume(volumes[0], "");
  if (item === undefined) throw new AppError("wire_invalid", "a checkpoint has no subject");
  const contents = {
    item,
    volumes: volumes.map(volumeKey),
    rows: digestRows(subject),
  };
  const own = checkpoint.files.filter(({ is_base }) => is_base !== true);
  const size = sandbox && { size_bytes: own.reduce((sum, { size_bytes }) => sum + size_bytes, 0) };
  return {
    checkpoint_id,
    epoch,
    taken_at,
    is_current,
    holders: [...holders],
    ...contents,
    ...size,
  };
}
