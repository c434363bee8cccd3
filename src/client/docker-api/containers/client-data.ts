/** What docker-api stores with a sandbox: what `inspect` echoes, and its ports and binds. */
import { z } from "zod";
import { runSandboxSchema } from "../../../domain/index.ts";
import { upgradeClientData } from "../../../migrations/docker-client-data.ts";
import { containerConfigSchema } from "../options/container-config.ts";
import { DockerError } from "../protocol/errors.ts";
import { expandPortRuns, extractPortRuns } from "../options/port-runs.ts";

const MAX_LENGTH = runSandboxSchema.shape.client_data.unwrap().maxLength ?? Infinity;

export const clientDataSchema = z.object({
  /** Without variables, labels and the command, which the sandbox has. */
  config: containerConfigSchema,
  /** Present if the image has an id apart from its template's. */
  imageId: z.string().optional(),
  entrypointLength: z.number(),
  /** Names of the sandbox's variables that come from links, and are no part of its configuration. */
  linkVariables: z.array(z.string()).optional(),
  /** Of the docker-api that has created it, which alone opens its machine to the container. */
  signature: z.string().optional(),
  /** Where that docker-api has run, for messages. */
  origin: z.object({ host: z.string(), socket: z.string() }).optional(),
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
  /** Unless it is set, the guest sees the ports' connections come from its loopback. */
  fromOutside: z.boolean().optional(),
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
  /** Empty in new containers. The signature covers it, so no migration can take it out. */
  shares: z.array(
    z.object({ name: z.string(), path: z.string(), read_only: z.boolean().optional() }),
  ),
});
export type ClientData = z.infer<typeof clientDataSchema>;

const storedSchema = clientDataSchema.extend({
  /** In place of their keys in `config.ExposedPorts`, which would exceed the limit of the length. */
  exposedRuns: z.array(z.string()).optional(),
});

function separateExposedRuns(data: ClientData): z.infer<typeof storedSchema> {
  const { runs, rest: ExposedPorts } = extractPortRuns(data.config.ExposedPorts ?? {});
  if (runs.length === 0) return data;
  return { ...data, config: { ...data.config, ExposedPorts }, exposedRuns: runs };
}

const FIELDS = clientDataSchema.keyof().options;

/** Leaves out the other fields of a container. */
export function formatClientData(data: ClientData): string {
  const own = Object.fromEntries(FIELDS.map((field) => [field, data[field]])) as ClientData;
  return JSON.stringify(separateExposedRuns(own));
}

/** @throws Error unless a docker-api has stored the text */
export function parseClientData(text: string): ClientData {
  const { exposedRuns, ...data } = storedSchema.parse(upgradeClientData(JSON.parse(text)));
  if (exposedRuns === undefined) return data;
  const ExposedPorts = { ...data.config.ExposedPorts, ...expandPortRuns(exposedRuns) };
  return { ...data, config: { ...data.config, ExposedPorts } };
}

/**
 * Also counts what is stored only after the sandbox's creation: the signature, and the host's ports.
 * @throws DockerError if the cluster would refuse the data
 */
export function checkClientDataSize(data: ClientData, origin: ClientData["origin"]): void {
  const { length } = formatClientData({
    ...data,
    ports: data.ports.map((port) => ({ ...port, local: 65_535 })),
    signature: "0".repeat(64),
    fromOutside: false,
    origin,
  });
  if (length <= MAX_LENGTH) return;
  const [published, exposed] = [data.ports, Object.keys(data.config.ExposedPorts ?? {})];
  throw new DockerError(
    400,
    `the container's configuration, with ${published.length} published and ${exposed.length} exposed ports, ` +
      `takes ${length} characters, and the limit is ${MAX_LENGTH}: use fewer ports, mounts or other options`,
  );
}
