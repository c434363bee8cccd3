/** What docker-api stores with a sandbox: what `inspect` echoes, and its ports and binds. */
import { z } from "zod";
import { containerConfigSchema, portBindingsSchema } from "./container-config.ts";

export const clientDataSchema = z.object({
  /** Without variables, labels and the command, which the sandbox has. */
  config: containerConfigSchema,
  /** Present if the image has an id apart from its template's. */
  imageId: z.string().optional(),
  entrypointLength: z.number(),
  /** Of the docker-api that has created it, which alone opens its machine to the container. */
  signature: z.string().optional(),
  /** Where that docker-api has run, for messages. Containers of 0.3.0 lack it. */
  origin: z.object({ host: z.string(), socket: z.string() }).optional(),
  /** 0.3.0 drops the optional fields, so that the signature fails for ports that it cannot serve. */
  ports: z.array(
    z.object({
      port: z.number(),
      host: z.string(),
      local: z.number(),
      protocol: z.literal("udp").optional(),
      /** `FIRST-LAST`, of which `local` is the latest choice. */
      range: z.string().optional(),
    }),
  ),
  /** Indexes of the ports that also listen on ::1, because they were given no address. */
  dualStackPorts: z.array(z.number()).optional(),
  /** Containers of 0.3.0 lack it, and get their connections from the guest's loopback. */
  fromOutside: z.boolean().optional(),
  /** In place of those of `config` if they have a range, which 0.3.0 could not read there. */
  portBindings: portBindingsSchema.optional(),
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

function separatePortRanges(data: ClientData): ClientData {
  const { PortBindings: portBindings = {}, ...HostConfig } = data.config.HostConfig;
  const hasRange = Object.values(portBindings)
    .flat()
    .some(({ HostPort }) => HostPort.includes("-"));
  return hasRange ? { ...data, config: { ...data.config, HostConfig }, portBindings } : data;
}

export const formatClientData = (data: ClientData): string =>
  JSON.stringify(separatePortRanges(clientDataSchema.parse(data)));
