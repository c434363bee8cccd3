/** Routes that create a container, and change its configuration. */
import { randomBytes } from "node:crypto";
import { ANY_NODE, type ImageInfo, listVolumeNames } from "../../../domain/index.ts";
import { assertCanHide, toHostFolder } from "../../sandboxes/mounts.ts";
import { applyPolicy } from "../../sandboxes/policy.ts";
import { isBindVolume, toBind } from "../containers/bind-volumes.ts";
import {
  MEANINGLESS,
  checkOptions,
  containerConfigSchema,
  isSet,
  unsupported,
  type ContainerConfig,
} from "../options/container-config.ts";
import { assertMayBind } from "../containers/container-policy.ts";
import { listMounts, type ContainerMount } from "../options/container-mounts.ts";
import {
  checkClientDataSize,
  clientDataSchema,
  formatClientData,
} from "../containers/client-data.ts";
import {
  OWNER,
  inheritMounts,
  toCreatedContainer,
  type Container,
} from "../containers/containers.ts";
import { LINKS_NETWORK } from "../options/default-bridge.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, replaceError } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { findPlatform, getContainerImage } from "../images/images.ts";
import { listStartNetworks } from "./network-routes.ts";
import { planPorts } from "../containers/published-ports.ts";
import {
  toEnvironment,
  toLimits,
  toRestart,
  toSandboxRequest,
  toSize,
  withImageDefaults,
} from "../options/sandbox-request.ts";
import { findVolume } from "./volume-routes.ts";
import { listLinkVariables } from "../containers/link-variables.ts";

const describeConflict = (name: string): string =>
  `Conflict. The container name "/${name}" is already in use. You have to remove (or rename) that container to be able to reuse that name.`;

const nameConflict = (name: string) =>
  replaceError("sandbox_already_exists", 409, describeConflict(name));

/** The daemon decides about the name, but only after it has created the named volumes, which stay. */
async function refuseTakenName({ containers }: Engine, name: string): Promise<void> {
  const found = await containers.find(name).catch(() => undefined);
  if (found?.name === name) throw new DockerError(409, describeConflict(name));
}

/** Looks up the containers of `--volumes-from`, and the volumes that stand for host folders. */
async function resolveMounts(
  { client, containers, signatures }: Engine,
  { HostConfig: host }: ContainerConfig,
) {
  const inherited: ContainerMount[] = [];
  for (const [name = "", mode] of (host.VolumesFrom ?? []).map((text) => text.split(":"))) {
    const other = await containers.get(name);
    // Otherwise another user could choose the folders that the new signature opens.
    if (other.binds.length > 0) signatures.assertSignedHere(other);
    inherited.push(...inheritMounts(other, mode));
  }
  const existing = new Set(inherited.map(({ name }) => name));
  const mounts = await Promise.all(
    listMounts(host, inherited).map(async (mount) => {
      if (mount.bind !== undefined || mount.anonymous === true) return mount;
      const volume = await findVolume(client, mount.name);
      if (volume !== undefined) existing.add(volume.name);
      return volume && isBindVolume(volume) ? toBind(signatures, volume, mount) : mount;
    }),
  );
  for (const { name, bind } of mounts) {
    // Clients name the usual path, at which `-v` would otherwise create a folder.
    if (bind !== undefined && (name.endsWith("/docker.sock") || name === signatures.origin.socket))
      throw unsupported(`a bind of docker's socket ${name}`);
  }
  assertCanHide(mounts);
  return {
    existing,
    volumes: mounts.filter(({ bind }) => bind === undefined),
    binds: mounts
      .filter(({ bind }) => bind !== undefined)
      .map((mount) => ({ ...toHostFolder(mount), volume: mount.volume })),
  };
}

/** Starts the container's sandbox, whose command is pending. */
async function startSandbox(
  engine: Engine,
  call: Exchange,
  given: ContainerConfig,
  image: ImageInfo,
): Promise<Container> {
  const { client, ports, signatures, size } = engine;
  const config = withImageDefaults(given, image);
  const { Env = [], Cmd: _cmd, Entrypoint = [], Labels, ...kept } = config;
  const planned = {
    config: { ...kept, Env: Env.filter((variable) => !variable.includes("=")) },
    imageId: image.identity?.id,
    entrypointLength: Entrypoint.length,
    ...planPorts(config),
    binds: [],
    shares: [],
  };
  // The next steps create the network of links and the folders of binds, which would stay.
  checkClientDataSize(planned, signatures.origin);
  const networks = await listStartNetworks(engine, config);
  const mounts = await resolveMounts(engine, given);
  for (const { source } of mounts.binds) assertMayBind(engine, source);
  if (mounts.binds.length > 0)
    checkClientDataSize({ ...planned, binds: mounts.binds }, signatures.origin);
  const request = toSandboxRequest(given, image, mounts);
  const links = networks?.find((network) => network.name === LINKS_NETWORK)?.links;
  // A link's variables contain the container's name, so the name cannot be the later id.
  const name =
    call.text("name").replace(/^\//, "") ||
    (links ? `linked-${randomBytes(6).toString("hex")}` : "");
  const linkVariables = await listLinkVariables(engine.containers, name, links);
  for (const own of Object.keys(toEnvironment([...image.config.env, ...Env])))
    linkVariables.delete(own);
  if (name !== "" && mounts.volumes.length > 0) await refuseTakenName(engine, name);
  const data = clientDataSchema.parse({
    ...planned,
    linkVariables: links && [...linkVariables.keys()],
    ports: await ports.choose(planned),
    binds: mounts.binds,
  });
  const limits = toLimits(given.HostConfig);
  const body = await applyPolicy(client, engine.policy, {
    ...request,
    env: { ...Object.fromEntries(linkVariables), ...request.env },
    platform: findPlatform(call),
    name: name || undefined,
    networks,
    default_network:
      (networks ?? []).every((network) => network.name === LINKS_NETWORK) ||
      config.HostConfig.NetworkMode === "bridge",
    node: ANY_NODE,
    // The daemon derives a size from each limit.
    cpus: limits.cpu_millis === undefined ? size.cpus : undefined,
    memory: limits.memory_bytes === undefined ? size.memory : undefined,
    labels: Labels,
    owner: OWNER,
    client_data: formatClientData(data),
  });
  const sandbox = await client
    .call("POST /v1/sandboxes", { body, signal: call.signal, silenceMs: 0 })
    .catch(nameConflict(name));
  for (const volume of listVolumeNames(sandbox))
    if (!mounts.existing.has(volume)) engine.events.publishVolume("create", volume);
  return toCreatedContainer(sandbox, data, request);
}

/** Signs the ports and binds of a new container. A failure deletes the container. */
async function sign({ containers, signatures }: Engine, made: Container): Promise<Container> {
  try {
    const signed = {
      ...made,
      fromOutside: true,
      signature: signatures.signContainer(made),
      origin: signatures.origin,
    };
    await containers.store(made.sandbox.sandbox_id, signed);
    return signed;
  } catch (error) {
    await containers.delete(made.sandbox, { volumes: true });
    throw error;
  }
}

async function create(engine: Engine, call: Exchange): Promise<void> {
  const given = await call.json(containerConfigSchema);
  const warnings = checkOptions(given);
  const image = await getContainerImage(engine, call, given.Image);
  const { id, sandbox } = await engine.watch.create(async () => {
    const made = await startSandbox(engine, call, given, image);
    return made.ports.length + made.binds.length > 0 ? sign(engine, made) : made;
  });
  call.send(201, { Id: id, Warnings: warnings.concat(sandbox.warning ?? []) });
}

async function update({ containers, events }: Engine, call: Exchange, name: string) {
  const container = await containers.get(name);
  const { Image, HostConfig: before } = container.config;
  const given = await call.json(containerConfigSchema.shape.HostConfig);
  const Warnings = checkOptions({ Image, HostConfig: given });
  const changed = Object.entries(given).filter(([, value]) => isSet(value));
  for (const [option] of changed) {
    if (
      !/^(Memory|NanoCpus|CpuQuota|CpuPeriod|RestartPolicy)$/.test(option) &&
      !MEANINGLESS.test(option)
    )
      throw unsupported(`a change of the option ${option}`);
  }
  const size = container.stored.guest?.container ? { container: toLimits(given) } : toSize(given);
  if (isSet(size))
    await containers.withGuest(container, () => containers.post(container, "resize", size));
  const config = { ...container.config, HostConfig: { ...before, ...Object.fromEntries(changed) } };
  await containers.store(
    container.sandbox.sandbox_id,
    { ...container, config },
    { restart: toRestart(given) },
  );
  events.publishContainer("update", container);
  return { Warnings };
}

export const configRoutes: EngineRoutes = {
  "POST /containers/create": create,
  "POST /containers/*/update": update,
  async "POST /containers/*/rename"({ client, containers }, call, old) {
    const name = call.text("name").replace(/^\//, "");
    const { sandbox_id: id, name: current } = (await containers.get(old)).sandbox;
    if (name === current) throw new DockerError(400, `the container already has the name ${name}`);
    await client
      .call("PUT /v1/sandboxes/{id}/settings", { params: { id }, body: { name } })
      .catch(nameConflict(name));
  },
};
