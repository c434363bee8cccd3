/** Requests between the owner of a checkpoint, its holders, and a node that takes it over. */
import { z } from "zod";
import { sandboxSummarySchema, shortTextSchema } from "../../../../domain/index.ts";
import { defineProtocol } from "../../rpc/protocol.ts";
import type { RpcClient } from "../../rpc/rpc.ts";
import { checkpointRefSchema, savedCheckpointSchema } from "./holder.ts";
import { POLL_TIMEOUT_MS, defineChunkMethods, pollSchema } from "../../transfer/transfer-rpc.ts";

/** The caller asks again until the work is done. */
const polled = { response: pollSchema, timeoutMs: POLL_TIMEOUT_MS };

const takeoverSchema = checkpointRefSchema.extend({
  /** An operator says that the owner's guest does not run. */
  is_forced: z.boolean(),
  /**
   * With `memory`, the node must be able to resume the guest now. With `storage`, it only keeps the
   * files.
   */
  needs: z.enum(["memory", "versions", "storage"]),
});
export type TakeoverOrder = z.infer<typeof takeoverSchema>;

const deletionNoticeSchema = z.object({
  record_id: shortTextSchema,
  from: shortTextSchema,
  /** Absent for a volume. */
  ended: sandboxSummarySchema
    .pick({ sandbox_id: true, node_id: true, project: true, end: true })
    .optional(),
});
export type DeletionNotice = z.infer<typeof deletionNoticeSchema>;

export const copyProtocol = defineProtocol({
  id: "copies",
  subject: "a request about a checkpoint",
  methods: {
    /** The subject was deleted while its node is down. Needs the feature `absent_deletions`. */
    deleted: { request: deletionNoticeSchema, response: z.looseObject({}), timeoutMs: 3_000 },
    /** The holder fetches the checkpoint from the owner. */
    hold: {
      request: z.object({ saved: savedCheckpointSchema, from: z.string().max(256) }),
      ...polled,
    },
    open: {
      request: checkpointRefSchema,
      response: z.object({ saved: savedCheckpointSchema }),
    },
    verify: { request: checkpointRefSchema, ...polled },
    ...defineChunkMethods(checkpointRefSchema.shape),
    /** The subject was deleted. The holder would also notice that by itself, a moment later. */
    collect: { request: checkpointRefSchema.pick({ record_id: true }), response: z.object({}) },
    /** The node may have to fetch the checkpoint and the image first. */
    takeOver: { request: takeoverSchema, ...polled },
  },
});

export type CopyClient = RpcClient<typeof copyProtocol.methods>;
