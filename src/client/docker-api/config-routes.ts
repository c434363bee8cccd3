/** Routes that create a container, and change its configuration. */
import { ANY_NODE } from "../../domain/index.ts";
import { toGuestFolder } from "../folders/host-folder.ts";
import { splitMounts } from "../sandboxes/mounts.ts";
import { createMissingVolumes, requestSandbox } from "../sandboxes/creation.ts";
import { sandboxPath } from "../api/sandbox-path.ts";
import {
  type ContainerConfig,
  MEANINGLESS,
  checkOptions,
  containerConfigSchema,
  isSet,
  unsupported,
} from "./container-config.ts";
import { toMounts } from "./container-views.ts";
import { CONTAINER_LABEL, clientDataSchema } from "./containers.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { replaceError } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import { toDockerId } from "./ids.ts";
import { findPlatform, getImage } from "./images.ts";
import { deleteSandbox } from "../sandboxes/deletion.ts";
import { listStartNetworks } from "./network-routes.ts";
import {
  listMounts,
  toRestart,
  toSandboxRequest,
  toSize,
  withImageDefaults,
} from "./sandbox-request.ts";
import { SHARES_LABEL } from "./shared-volumes.ts";

const nameConflict = (name: string) =>
  replaceError(
    "sandbox_already_exists",
    409,
    `Conflict. The container name "/${name}" is already in use. You have to remove (or rename) that container to be able to reuse that name.`,
  );

/** Turns `--volumes-from` into the mounts of those containers. */
async function withOthersMounts(
  { containers }: Engine,
  config: ContainerConfig,
): Promise<ContainerConfig> {
  const { VolumesFrom = [], Mounts = [] } = config.HostConfig;
  if (VolumesFrom.length === 0) return config;
  const all = [...Mounts];
  for (const [name = "", mode] of VolumesFrom.map((text) => text.split(":"))) {
    const other = await containers.get(name);
    const mounts = toMounts(other);
    const anonymous = other.stored.guest?.writable_folders?.find(
      (path) => !mounts.some((one) => one.Destination === path),
    );
    if (anonymous !== undefined)
      throw unsupported(`VolumesFrom for the anonymous volume ${anonymous}`);
    for (const { Type, Name, Source, Destination, RW } of mounts)
      all.push({
        Type,
        Source: Name ?? Source,
        Target: Destination,
        ReadOnly: !RW || mode === "ro",
      });
  }
  return { ...config, HostConfig: { ...config.HostConfig, Mounts: all } };
}

/** Starts the container's sandbox, whose command is pending. */
async function startSandbox(
  engine: Engine,
  call: Exchange,
  config: ContainerConfig,
  templateId: string,
) {
  const { io, client, ports, size, containers } = engine;
  const { guest, ...request } = toSandboxRequest(config);
  const networks = await listStartNetworks(engine, config);
  const { volumes: named, folders: binds } = splitMounts(listMounts(config.HostConfig));
  const { Env = [], Cmd: _cmd, Entrypoint = [], Labels, ...kept } = config;
  const name = call.text("name").replace(/^\//, "");
  return containers.volumes.divide(named, async (volumes, shares) => {
    const data = clientDataSchema.parse({
      config: { ...kept, Env: Env.filter((one) => !one.includes("=")) },
      entrypointLength: Entrypoint.length,
      ports: await ports.choose(config),
      binds,
      shares,
    });
    const body = {
      ...request,
      template_id: templateId,
      platform: findPlatform(call),
      name: name || undefined,
      networks,
      guest: { ...guest, folders: [...binds, ...shares].map(toGuestFolder) },
      ...(volumes.length > 0 ? { volumes } : { node: ANY_NODE }),
      cpus: request.cpus ?? size.cpus,
      memory: request.memory ?? size.memory,
      labels: {
        ...Labels,
        [CONTAINER_LABEL]: "",
        ...(shares.length > 0 && { [SHARES_LABEL]: shares.map((one) => one.name).join() }),
      },
      client_data: JSON.stringify(data),
    };
    await createMissingVolumes(
      client,
      { template_id: templateId, volumes: [...shares, ...volumes] },
      (volume) => ({
        ...config.HostConfig.Mounts?.find(({ Source }) => Source === volume)?.VolumeOptions?.Labels,
        [CONTAINER_LABEL]: "",
      }),
    );
    return {
      ...data,
      sandbox: await requestSandbox(io, client, body, { isNew: true, signal: call.signal }).catch(
        nameConflict(name),
      ),
    };
  });
}

async function create(engine: Engine, call: Exchange): Promise<void> {
  const { client, containers, sign, watch } = engine;
  const given = containerConfigSchema.parse(await call.json());
  const Warnings = checkOptions(given);
  const image = await getImage(client, given.Image);
  const made = await startSandbox(
    engine,
    call,
    withImageDefaults(await withOthersMounts(engine, given), image),
    image.template_id,
  );
  const { sandbox_id, warning = [] } = made.sandbox;
  try {
    if ([...made.ports, ...made.binds, ...made.shares].length > 0)
      await containers.store(sandboxPath(sandbox_id), { ...made, signature: sign(made) });
  } catch (error) {
    await deleteSandbox(client, sandbox_id, true);
    throw error;
  }
  await watch.refresh(sandbox_id);
  call.send(201, { Id: toDockerId(sandbox_id), Warnings: Warnings.concat(warning) });
}

async function update({ containers }: Engine, call: Exchange, name: string) {
  const container = await containers.get(name);
  const { Image, HostConfig: before } = container.config;
  const { HostConfig: given } = containerConfigSchema.parse({
    Image,
    HostConfig: await call.json(),
  });
  const Warnings = checkOptions({ Image, HostConfig: given });
  const changed = Object.entries(given).filter(([, value]) => isSet(value));
  for (const [option] of changed) {
    if (
      !/^(Memory|NanoCpus|CpuQuota|CpuPeriod|RestartPolicy)$/.test(option) &&
      !MEANINGLESS.test(option)
    )
      throw unsupported(`a change of the option ${option}`);
  }
  const size = toSize(given);
  if ((size.cpus ?? size.memory) !== undefined)
    await containers.withGuest(container, () => containers.post(container, "resize", size));
  const config = { ...container.config, HostConfig: { ...before, ...Object.fromEntries(changed) } };
  await containers.store(container.path, { ...container, config }, { restart: toRestart(given) });
  return { Warnings };
}

export const configRoutes: EngineRoutes = {
  "POST /containers/create": create,
  "POST /containers/*/update": update,
  async "POST /containers/*/rename"({ client, containers }, call, old) {
    const name = call.text("name").replace(/^\//, "");
    const { path } = await containers.get(old);
    await client
      .json(`${path}/settings`, { method: "PUT", body: { name } })
      .catch(nameConflict(name));
  },
};
