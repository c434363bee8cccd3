/** Requests and results of moves between nodes, and the rule for seeing a moved object once. */
import { z } from "zod";
import { volumeSchema } from "../guest/volumes/volume.ts";
import { sandboxSchema } from "./sandbox.ts";

export const moveRequestSchema = z.strictObject({
  node: z
    .string()
    .min(1)
    .max(256)
    .optional()
    .describe("id of the node to move to; default, or any: the least loaded node that fits"),
});
export type MoveRequest = z.infer<typeof moveRequestSchema>;

const reportSchema = z.object({
  from_node_id: z.string(),
  sent_bytes: z
    .number()
    .describe("bytes transferred for the moved object's own files, without the image"),
  final_bytes: z
    .number()
    .describe("the part of sent_bytes that was transferred while the object could not be used"),
  stopped_ms: z
    .number()
    .describe("how long the guest was stopped for the move; 0 if it was not running"),
  total_ms: z.number(),
});
export type MoveReport = z.infer<typeof reportSchema>;

export const movedSandboxSchema = reportSchema.extend({ sandbox: sandboxSchema });
export type MovedSandbox = z.infer<typeof movedSandboxSchema>;

export const movedVolumeSchema = reportSchema.extend({ volume: volumeSchema });
export type MovedVolume = z.infer<typeof movedVolumeSchema>;

interface Movable {
  readonly created_at?: string | undefined;
  readonly move_count?: number | undefined;
}

/**
 * Leaves out the copies that former owners report: for a moment during a move, or through the
 * inventory while such a node is down. Duplicates that a partition has made differ in their times
 * of creation, and stay.
 */
export function withoutMoved<T extends Movable>(
  items: readonly T[],
  toKey: (item: T) => string,
): readonly T[] {
  const latest = new Map<string, number>();
  const identity = (item: T): string => `${toKey(item)} ${item.created_at ?? ""}`;
  for (const item of items) {
    if (item.move_count === undefined) continue;
    latest.set(identity(item), Math.max(item.move_count, latest.get(identity(item)) ?? 0));
  }
  if (latest.size === 0) return items;
  return items.filter((item) => (item.move_count ?? 0) >= (latest.get(identity(item)) ?? 0));
}
