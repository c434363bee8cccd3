/**
 * Requests between the two sides of a move. The source offers checkpoints in rounds, and the target
 * fetches the chunks that it lacks.
 */
import { z } from "zod";
import {
  MAX_SANDBOX_VOLUMES,
  checkpointSchema,
  moveTicketSchema,
  sandboxSchema,
  type SandboxRequest,
} from "../../../../domain/index.ts";
import { defineProtocol } from "../../rpc/protocol.ts";
import type { RpcClient } from "../../rpc/rpc.ts";
import { storedVolumeSchema } from "../../volumes/volume-record.ts";
import { POLL_TIMEOUT_MS, defineChunkMethods, pollSchema } from "../../transfer/transfer-rpc.ts";

const text = z.string().max(1_024);
const count = z.number().int().nonnegative();
const name = z.string().regex(/^[a-z0-9][a-z0-9-]{0,62}$/);
const holderSchema = z.object({ actor: text, token_id: text.optional() });

/** What moves, as the catalog and the records of volumes describe it. */
export const subjectSchema = z.object({
  sandbox: z
    .object({
      info: sandboxSchema.extend({ sandbox_id: name }),
      // The source has validated the request, and the target stores it unchanged.
      spec: z.custom<SandboxRequest>((value) => typeof value === "object" && value !== null),
      tokens: z
        .object({ envd: text, traffic: text, holders: z.array(holderSchema).readonly().optional() })
        .optional(),
    })
    .optional(),
  volumes: z.array(storedVolumeSchema).max(MAX_SANDBOX_VOLUMES),
});
export type MoveSubject = z.infer<typeof subjectSchema>;

const roundSchema = z.object({
  move: moveTicketSchema,
  round: count,
  /** Nothing changes on the source any more. The target commits the move when it has everything. */
  is_final: z.boolean(),
  subject: subjectSchema,
  checkpoint: checkpointSchema,
  /** What the guest's own pages take on the source. */
  memory_bytes: count,
});
export type Round = z.infer<typeof roundSchema>;

const progressSchema = pollSchema.extend({
  /** After the final round: the sandbox on the target, and for how long its guest has run there. */
  sandbox: sandboxSchema.optional(),
  running_ms: z.number().optional(),
});
export type RoundProgress = z.infer<typeof progressSchema>;

export const moveProtocol = defineProtocol({
  id: "move",
  subject: "a request about a move",
  methods: {
    round: { request: roundSchema, response: progressSchema, timeoutMs: POLL_TIMEOUT_MS },
    cancel: { request: z.object({ move_id: z.uuid() }), response: z.object({}) },
    /** Asks a silent source whether it still works on the move. */
    status: {
      request: z.object({ move_id: z.uuid() }),
      response: z.object({ is_active: z.boolean() }),
    },
    ...defineChunkMethods({ move_id: z.uuid() }),
    /** Tells a volume's node to move the volume to a node on which a sandbox needs it. */
    sendVolume: {
      request: z.object({ key: text, to: text }),
      response: pollSchema,
      timeoutMs: POLL_TIMEOUT_MS,
    },
    /** Tells a drained node to move everything away. */
    evacuate: { request: z.object({}), response: z.object({}) },
  },
});

export type MoveClient = RpcClient<typeof moveProtocol.methods>;
