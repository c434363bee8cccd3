/**
 * Creates templates from images for clients of CubeSandbox, whose `POST /templates` names an image.
 * E2B's reserves a build and has no such field.
 */
import { z } from "zod";
import {
  createFromImageSchema,
  type CreateFromImageRequest,
  PROBE_DEFAULTS,
  renameFields,
} from "../../../domain/index.ts";
import { invalidFields, json } from "../kit/response.ts";
import { readBodyText, parseJson } from "../kit/body.ts";
import type { AppContext } from "../kit/ports.ts";
import { callContext } from "../v1/templates.ts";
import { readE2bBody, notOffered } from "./body.ts";
import { cubeJob } from "./cube-views.ts";
import type { E2bDeps } from "./route.ts";
import { DEFAULT_TAG, toDashedName, parseName } from "./names.ts";

const text = z.string();
const texts = z.array(text);
const port = z.number().int().min(1).max(65_535);

const createSchema = z.object({
  /** The template always gets a new id. */
  templateID: text.optional(),
  image: text.trim().min(1, "must not be blank"),
  instanceType: text.optional(),
  writableLayerSize: text.optional(),
  exposedPorts: z.array(port).optional(),
  probePort: port.optional(),
  probePath: text.optional(),
  cpu: z.number().int().min(1).optional(),
  memory: z.number().int().min(1).optional(),
  env: texts.optional(),
  allowInternetAccess: z.boolean().optional(),
  networkType: text.optional(),
  nodes: texts.optional(),
  registryUsername: text.optional(),
  registryPassword: text.optional(),
  command: texts.optional(),
  args: texts.optional(),
  dns: texts.optional(),
  allowOut: texts.optional(),
  denyOut: texts.optional(),
  name: text.max(256).optional(),
  alias: text.max(256).optional(),
  enableIvshmem: z.boolean().optional(),
  withCubeCA: z.boolean().optional(),
  with_cube_ca: z.boolean().optional(),
});
type CreateBody = z.infer<typeof createSchema>;

/** Fields that only such a request has. */
const OWN_FIELDS = ["image", "writableLayerSize", "exposedPorts", "instanceType"];

/** Reports whether the body is that of a client of CubeSandbox. */
export async function isCubeCreate(c: AppContext): Promise<boolean> {
  try {
    const body = parseJson(await readBodyText(c));
    return typeof body === "object" && body !== null && OWN_FIELDS.some((name) => name in body);
  } catch {
    // The handler that validates the body reports the error.
    return false;
  }
}

const DEFAULT_WRITABLE = "1Gi";
const DEFAULT_PROBE_PATH = "/health";

function parseVariable(line: string, index: number) {
  const at = line.indexOf("=");
  if (at > 0) return { key: line.slice(0, at), value: line.slice(at + 1) };
  throw notOffered(`env/${index}`, "must be written as KEY=VALUE");
}

function toOverrides(body: CreateBody): CreateFromImageRequest["container_overrides"] {
  const { cpu, memory, env, command, args, dns } = body;
  const probePort = body.probePort ?? body.exposedPorts?.[0];
  return {
    ...(command === undefined ? {} : { command }),
    ...(args === undefined ? {} : { args }),
    ...(env === undefined ? {} : { envs: env.map(parseVariable) }),
    ...(dns === undefined ? {} : { dns_config: { servers: dns } }),
    resources: {
      ...(cpu === undefined ? {} : { cpu: `${cpu}m` }),
      ...(memory === undefined ? {} : { mem: `${memory}Mi` }),
    },
    ...(probePort === undefined
      ? {}
      : {
          probe: {
            port: probePort,
            path: body.probePath ?? DEFAULT_PROBE_PATH,
            ...PROBE_DEFAULTS,
          },
        }),
  };
}

function toImageRequest(body: CreateBody): Record<string, unknown> {
  const { allowInternetAccess, allowOut, denyOut } = body;
  const network = {
    ...(allowInternetAccess === undefined ? {} : { allow_internet_access: allowInternetAccess }),
    ...(allowOut === undefined ? {} : { allow_out: allowOut }),
    ...(denyOut === undefined ? {} : { deny_out: denyOut }),
  };
  const { name } = parseName(body.name ?? body.alias ?? "");
  return {
    source_image_ref: body.image,
    display_name: name === "" ? undefined : toDashedName({ name, tag: DEFAULT_TAG }),
    writable_layer_size: body.writableLayerSize ?? DEFAULT_WRITABLE,
    instance_type: body.instanceType,
    network_type: body.networkType,
    exposed_ports: body.exposedPorts,
    distribution_scope: body.nodes,
    registry_username: body.registryUsername,
    registry_password: body.registryPassword,
    enable_ivshmem: body.enableIvshmem,
    with_cube_ca: body.withCubeCA ?? body.with_cube_ca,
    cube_network_config: Object.keys(network).length === 0 ? undefined : network,
    container_overrides: toOverrides(body),
  };
}

/** The client's names of fields that an error may name. */
const CLIENT_NAMES: Readonly<Record<string, string>> = {
  source_image_ref: "image",
  display_name: "name",
  writable_layer_size: "writableLayerSize",
  instance_type: "instanceType",
  network_type: "networkType",
  exposed_ports: "exposedPorts",
  distribution_scope: "nodes",
  "cube_network_config/allow_out": "allowOut",
  "cube_network_config/deny_out": "denyOut",
  "container_overrides/resources/cpu": "cpu",
  "container_overrides/resources/mem": "memory",
  "container_overrides/dns_config/servers": "dns",
  "container_overrides/envs": "env",
  "container_overrides/command": "command",
  "container_overrides/args": "args",
  "container_overrides/probe/port": "probePort",
  "container_overrides/probe/path": "probePath",
  allow_internet_access: "allowInternetAccess",
  allow_out: "allowOut",
  deny_out: "denyOut",
};
/** Responds with the job at once. @throws AppError as `createFromImage` */
export async function createFromCube(deps: E2bDeps, c: AppContext): Promise<Response> {
  const body = await readE2bBody(c, createSchema);
  try {
    const wanted = createFromImageSchema.safeParse(toImageRequest(body));
    if (!wanted.success) throw invalidFields(wanted.error);
    return json(
      cubeJob(await deps.services.templates.createFromImage(wanted.data, callContext(c))),
      202,
    );
  } catch (error) {
    throw renameFields(error, CLIENT_NAMES);
  }
}
