/** What docker-api stores with a sandbox: what `inspect` echoes, and its ports and binds. */
import { z } from "zod";
import { containerConfigSchema } from "./container-config.ts";

export const clientDataSchema = z.object({
  /** Without variables, labels and the command, which the sandbox has. */
  config: containerConfigSchema,
  entrypointLength: z.number(),
  /** Of the docker-api that has created it, which alone opens its machine to the container. */
  signature: z.string().optional(),
  /** Where that docker-api has run, for messages. Containers of 0.3.0 lack it. */
  origin: z.object({ host: z.string(), socket: z.string() }).optional(),
  ports: z.array(z.object({ port: z.number(), host: z.string(), local: z.number() })),
  binds: z.array(
    z.object({
      source: z.string(),
      path: z.string(),
      is_file: z.boolean().optional(),
      read_only: z.boolean().optional(),
      /** The volume that stands for the folder. */
      volume: z.string().optional(),
    }),
  ),
  /** Empty in new containers. Release 0.3.0 requires the field, and its signatures cover it. */
  shares: z.array(
    z.object({ name: z.string(), path: z.string(), read_only: z.boolean().optional() }),
  ),
});
export type ClientData = z.infer<typeof clientDataSchema>;
