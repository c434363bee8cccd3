/** Requests for processes in sandboxes. */
import { z } from "zod";

const MAX_TIMEOUT_S = 365 * 86_400;

const size = z.number().int().min(1).max(10_000);

export const terminalSchema = z.strictObject({ columns: size, rows: size });

export const environmentSchema = z.record(
  z.string().regex(/^[^=\0]+$/, "must be a name without ="),
  z.string().refine((value) => !value.includes("\0"), "must not contain a NUL character"),
);

export const startProcessSchema = z.strictObject({
  command: z
    .array(z.string())
    .min(1)
    .describe(
      "the program and its arguments; each must be below 128 KiB, and together with the " +
        "environment they may have 2 MiB",
    ),
  env: environmentSchema.optional().describe("added to the sandbox's environment"),
  user: z
    .string()
    .max(256)
    .optional()
    .describe("name or number, optionally with :group; default: the template's user"),
  working_dir: z
    .string()
    .max(4_096)
    .optional()
    .describe("default: the template's working directory"),
  stdin: z
    .boolean()
    .optional()
    .describe("keeps the command's standard input open; otherwise the command gets no input"),
  terminal: terminalSchema.optional().describe("runs the command in a terminal of this size"),
  timeout_s: z
    .number()
    .positive()
    .max(MAX_TIMEOUT_S)
    .optional()
    .describe(
      "kills the command and everything that it has started after this time, which includes " +
        "pauses; not for a main command",
    ),
  main: z
    .boolean()
    .optional()
    .describe(
      "makes the command the sandbox's main command: its output also goes to the log, the " +
        "sandbox stops when the command exits, and a start of the stopped sandbox runs the " +
        "command again. Its environment, user and folder become the defaults of later commands; " +
        "a missing folder is created",
    ),
});
export type StartProcessRequest = z.infer<typeof startProcessSchema>;

const signalSchema = z.number().int().min(1).max(64);

export const signalSandboxSchema = z.strictObject({
  signal: signalSchema.describe("the signal's number in Linux"),
});

export const changeProcessSchema = z.strictObject({
  signal: signalSchema.optional().describe("sent to the process and its group"),
  terminal: terminalSchema.optional().describe("the terminal's new size"),
});
export type ChangeProcessRequest = z.infer<typeof changeProcessSchema>;

/**
 * One line of a process's output stream. Bytes are base64. `started` comes first, `exited` last;
 * a blank object keeps the connection alive.
 */
export const processEventSchema = z.object({
  started: z.object({ pid: z.number() }).optional(),
  stdout: z.string().optional(),
  stderr: z.string().optional(),
  exited: z
    .object({
      code: z.number(),
      signal: z.number().describe("0 if the process exited normally"),
      timed_out: z.boolean().optional().describe("present if `timeout_s` ended the process"),
    })
    .optional(),
  error: z
    .object({ code: z.string(), detail: z.string(), reason: z.string().optional() })
    .optional(),
});
export type ProcessEvent = z.infer<typeof processEventSchema>;

export const sandboxFileSchema = z.object({
  name: z
    .string()
    .describe(
      "as in `path` and `target`, a byte that is not UTF-8 is U+FFFD, NUL and two hexadecimal digits",
    ),
  path: z.string(),
  type: z.enum(["file", "folder", "other"]).describe("for a symbolic link: the type of its target"),
  size_bytes: z.number(),
  mode: z.number().describe("permission bits"),
  uid: z.number(),
  gid: z.number(),
  modified_at: z.string(),
  target: z.string().optional().describe("target of a symbolic link"),
  target_mode: z.number().optional().describe("permission bits of a link's target, if that exists"),
});

export const processSchema = z.object({
  pid: z.number(),
  command: z.array(z.string()),
  main: z
    .object({ stdin: z.boolean(), terminal: z.boolean() })
    .optional()
    .describe(
      "present for the main command: whether it reads input, and whether it has a terminal",
    ),
});
export type ProcessInfo = z.infer<typeof processSchema>;

export const processRowSchema = z.object({
  pid: z.number(),
  parent_pid: z.number(),
  user: z.string(),
  command: z.string(),
  use: z
    .object({
      name: z.string().describe("name of the process's program"),
      state: z.string().describe("the kernel's letter, such as R or S"),
      terminal: z.string().optional(),
      cpu_ms: z.number(),
      elapsed_ms: z.number().describe("time since the process started"),
      virtual_bytes: z.number(),
      resident_bytes: z.number(),
    })
    .optional()
    .describe("absent if the process has just ended"),
});
export type ProcessRow = z.infer<typeof processRowSchema>;
