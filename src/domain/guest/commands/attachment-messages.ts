/** The lines that a client and the daemon exchange over an attachment to a process. */
import { z } from "zod";
import { ATTACHMENT } from "./attachment-limits.ts";
import { processEventSchema, startProcessSchema } from "./process-requests.ts";

const position = z.number().int().nonnegative();

/** The request's first line, without the fields of a command that it starts. */
const attachmentFields = {
  key: z.string().regex(/^[0-9a-f]{32}$/, "must be 32 hexadecimal digits"),
  /** The output that the client has. Continues the attachment, if the guest knows the key. */
  position: position.optional(),
};

export const attachmentRequestSchema = z.discriminatedUnion("to", [
  startProcessSchema.extend({ to: z.literal("command"), ...attachmentFields }),
  z.strictObject({ to: z.literal("main"), ...attachmentFields }),
  z.strictObject({ to: z.literal("pid"), pid: position.max(2 ** 32 - 1), ...attachmentFields }),
  z.strictObject({ to: z.literal("key"), ...attachmentFields, position }),
]);
export type AttachmentRequest = z.infer<typeof attachmentRequestSchema>;

/** Each further line. */
export const attachmentMessageSchema = z.strictObject({
  /** This many bytes of input follow the line. */
  stdin: position.max(ATTACHMENT.inputWindowBytes).optional(),
  stdin_end: z.literal(true).optional(),
  /** The client has the output before this position. */
  received: position.optional(),
  /** The client will not return. */
  leave: z.literal(true).optional(),
});
export type AttachmentMessage = z.infer<typeof attachmentMessageSchema>;

export const attachmentEventSchema = processEventSchema.extend({
  started: z
    .object({
      pid: z.number(),
      sandbox_id: z.string(),
      stdin: z
        .boolean()
        .optional()
        .describe("false if the process has no input, or its input was ended"),
      position: z
        .number()
        .optional()
        .describe(
          "position of the next byte of output; absent if the guest cannot continue after a " +
            "lost connection",
        ),
    })
    .optional(),
  input_taken: z.number().optional().describe("bytes of input that the process has received"),
});
