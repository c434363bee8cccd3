/** Messages of the protocol "register", validated by the receiver. */
import { z } from "zod";
import { RECORD_KINDS, voterConfigSchema } from "../../domain/index.ts";
import { decodeJson, encodeJson } from "../ports/json-body.ts";

const ballotSchema = z.tuple([z.number().int().nonnegative(), z.string().max(256)]);
export type WireBallot = z.infer<typeof ballotSchema>;

const acceptedSchema = z.object({
  b: ballotSchema,
  n: z.number().int().nonnegative(),
  x: z.unknown().optional(),
});
export type WireAccepted = z.infer<typeof acceptedSchema>;

/** Table key `kind/id`. Excludes the row of the voters, and keys that the table refuses. */
const keySchema = z
  .string()
  .max(1_024)
  .regex(new RegExp(`^(?:${RECORD_KINDS.join("|")})/[^\\u0000-\\u001f\\u007f]+$`));

const operationSchema = z.object({
  k: keySchema,
  /** Prepare request with that ballot, */
  p: ballotSchema.optional(),
  /** or accept request with that value, which also promises `next`. */
  a: acceptedSchema.optional(),
  next: ballotSchema.optional(),
});
export type WireOperation = z.infer<typeof operationSchema>;

/** See incarnations.ts. */
const incarnationSchema = z.tuple([z.string().max(64), z.number().int().nonnegative()]);
const incarnationsSchema = z.array(incarnationSchema).max(16);
const meetingSchema = z.object({
  /** Incarnation of the sender. */
  life: incarnationSchema.optional(),
  /** Incarnations of the receiver that the sender remembers. */
  of: incarnationsSchema,
});
export type Meeting = z.infer<typeof meetingSchema>;

export const requestSchema = z.looseObject({
  v: z.literal(1),
  voters: voterConfigSchema,
  /** Set when two voters compare what they remember about each other. */
  meet: meetingSchema.optional(),
  /**
   * Sent by a voter that has forgotten its promises (see recovery.ts). The receiver refuses ballots
   * below this counter from now on.
   */
  recover: z.number().int().nonnegative().optional(),
  ops: z.array(operationSchema).max(1_000).optional(),
  dump: z
    .object({
      after: z.string().max(1_024),
      /** Leaves out the values, because the requesting node has most of them. */
      bare: z.boolean().optional(),
      /** Limits the response to these registers. */
      keys: z.array(keySchema).max(1_000).optional(),
    })
    .optional(),
});
export type RegisterRequest = z.infer<typeof requestSchema>;

const resultSchema = z.object({
  ok: z.boolean(),
  /** After a refusal: the ballot that was promised to another proposer. */
  promised: ballotSchema.optional(),
  accepted: acceptedSchema.optional(),
  /** Configuration in which the voter accepted the value. Absent if it took the value over. */
  in: z.number().int().positive().optional(),
});
export type WireResult = z.infer<typeof resultSchema>;

const rowSchema = z.object({
  k: keySchema,
  p: ballotSchema,
  a: acceptedSchema,
  /** A value exists, but was not requested. */
  bare: z.literal(true).optional(),
});
export type WireRow = z.infer<typeof rowSchema>;

export const responseSchema = z.looseObject({
  v: z.literal(1),
  /** Newest configuration that the voter knows. */
  voters: voterConfigSchema.optional(),
  /** False if the voter does not serve the request's configuration. `results` is then empty. */
  served: z.boolean(),
  results: z.array(resultSchema).optional(),
  rows: z.array(rowSchema).optional(),
  next: z.string().optional(),
  life: incarnationSchema.optional(),
  of: incarnationsSchema.optional(),
  /** Voters that must not count together with this one yet. Absent if there are none. */
  unmet: z.array(z.string().max(256)).max(32).optional(),
  /** The voter's disk is an older copy, and it has not read the missing data again. */
  restored: z.literal(true).optional(),
  /** Response to `recover`: the highest counter that was ever promised. */
  highest: z.number().int().nonnegative().optional(),
});
export type RegisterResponse = z.infer<typeof responseSchema>;

export const encodeMessage = (message: RegisterRequest | RegisterResponse): Uint8Array =>
  encodeJson(message);

/** @throws AppError wire_invalid */
export const decodeMessage = <T>(schema: z.ZodType<T>, body: Uint8Array): T =>
  decodeJson(schema, body, "a message about registers");
