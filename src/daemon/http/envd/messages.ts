/** Requests of `process.Process` and `filesystem.Filesystem`. Unknown fields are ignored. */
import { z } from "zod";

/** Fields with their default value may be left out or null. */
const text = z
  .string()
  .nullish()
  .transform((value) => value ?? "");
const flag = z
  .boolean()
  .nullish()
  .transform((value) => value ?? false);
const number = z.coerce.number().int().nonnegative().max(4_294_967_295);
const bytes = z.string().transform((value) => Buffer.from(value, "base64"));

const sizeSchema = z.object({ cols: number.default(80), rows: number.default(24) });
const ptySchema = z.object({ size: sizeSchema.nullish() });

export const selectorSchema = z.object({ pid: number.nullish(), tag: z.string().nullish() });
export type Selector = z.infer<typeof selectorSchema>;

const configSchema = z.strictObject({
  cmd: z.string().min(1, "must name a program"),
  args: z
    .array(z.string())
    .nullish()
    .transform((value) => value ?? []),
  envs: z
    .record(z.string(), z.string())
    .nullish()
    .transform((value) => value ?? {}),
  cwd: z.string().nullish(),
});

/** A field of a later protocol might restrict the process, so it is refused. */
export const startSchema = z.strictObject({
  process: configSchema,
  pty: ptySchema.nullish(),
  tag: z.string().nullish(),
  stdin: z.boolean().nullish(),
});
export type StartMessage = z.infer<typeof startSchema>;

/** Kept with a process, and listed. */
export const noteSchema = z.object({
  config: configSchema,
  tag: z.string().optional(),
  pty: z.boolean().optional(),
  stdin: z.boolean().optional(),
});
export type ProcessNote = z.infer<typeof noteSchema>;

export const inputSchema = z.object({ stdin: bytes.nullish(), pty: bytes.nullish() });
export type Input = z.infer<typeof inputSchema>;

const process = selectorSchema.nullish().transform((value) => value ?? {});
export const processSchema = z.object({ process });
export const sendInputSchema = z.object({ process, input: inputSchema });
export const updateSchema = z.object({ process, pty: ptySchema.nullish() });
export const signalSchema = z.object({
  process,
  signal: z.union([z.string(), z.number()]).nullish(),
});
export const streamInputSchema = z.object({
  start: z.object({ process }).nullish(),
  data: z.object({ input: inputSchema }).nullish(),
});

export const pathSchema = z.object({ path: text });
export const moveSchema = z.object({ source: text, destination: text });
export const listSchema = z.object({ path: text, depth: number.nullish() });
export const watchSchema = z.object({ path: text, recursive: flag, includeEntry: flag });
export type WatchMessage = z.infer<typeof watchSchema>;
export const watcherSchema = z.object({ watcherId: text });
