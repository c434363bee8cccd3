/** The requests from which the scenarios for starts are made. */
import type { MountRequest, RunSandboxRequest } from "../../../src/domain/index.ts";
import { toCommand, type Program } from "../daemon/guest.ts";
import type { Client } from "./client.ts";

export const HEALTH_INTERVAL_MS = 2_000;
/** The only volume that is not anonymous. */
export const NAMED = { name: "named", path: "/named" };
export const NETWORKS = [{ name: "front" }, { name: "back" }];

export const toAnonymous = (name: string): MountRequest => ({
  name,
  path: "/anonymous",
  anonymous: true,
  create: {},
});

export type ContainerOptions = Partial<RunSandboxRequest> &
  Pick<Program, "lastsMs" | "ignoresSignals">;

/** Creates what a container needs. @returns the request for it, with a pending main command */
export async function planContainer(
  { core: { services }, node, context }: Client,
  sandbox_id: string,
  { lastsMs, ignoresSignals, ...options }: ContainerOptions = {},
): Promise<RunSandboxRequest> {
  const { networks = [], volumes = [], mounts = volumes } = options;
  for (const { name } of networks) {
    if (!services.networks.list().some((network) => network.name === name))
      await services.networks.create({ name }, context());
  }
  if (mounts.some(({ name }) => name === NAMED.name) && !node.daemon?.state.volumes.has(NAMED.name))
    await services.volumes.create({ name: NAMED.name, node: node.name }, context());
  const paths = mounts.map(({ path }) => path);
  return {
    template_id: await services.templates.ensureEmptyImage(context()),
    sandbox_id,
    node: "self",
    idle: true,
    main: {
      command: toCommand({ paths, networkCount: networks.length, lastsMs, ignoresSignals }),
      health_check: { command: ["check"], interval_ms: HEALTH_INTERVAL_MS },
    },
    ...options,
  };
}

/** Builds a template that has a command. @returns the request for a sandbox without a main command */
export async function planPlain(client: Client, sandbox_id: string): Promise<RunSandboxRequest> {
  const { templates } = client.core.services;
  const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
  const { template_id } = await templates.createFromImage(source, client.context());
  const { records } = client.node.daemon!.state;
  await client.until(
    "the template",
    () => records.get("template", template_id)?.status === "READY",
  );
  return { template_id, sandbox_id, node: "self" };
}

/** Keeps a temporary guest for a moment. The death of the daemon ends the use without a release. */
export async function useBriefly({ node }: Client, release: () => Promise<void>): Promise<void> {
  await node.host.clock().sleep(100);
  await release();
}
