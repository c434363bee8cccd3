/** Routes of `docker network`. */
import { z } from "zod";
import { listAll } from "../../api/pages.ts";
import {
  type JoinNetworkRequest,
  type NetworkRecord,
  isMainRunning,
  labelFilter,
  readOwner,
  withoutOwnerLabels,
  isAppError,
} from "../../../domain/index.ts";
import { prepareBridgeLinks } from "../containers/bridge-links.ts";
import {
  type ContainerConfig,
  type EndpointConfig,
  endpointSchema,
  isSet,
  toJoinRequest,
} from "../options/container-config.ts";
import { assertMayJoin } from "../containers/container-policy.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, ignoreErrors, replaceError } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { compileFilters, readNamePatterns } from "../protocol/filters.ts";
import { findByShortId, toDockerId } from "../protocol/ids.ts";
import {
  describeNetworkOptions,
  networkOptionsSchema,
  toNetworkRequest,
} from "../options/network-options.ts";
import { compilePrune } from "./prune-routes.ts";
import { findEndpointConfig } from "../containers/endpoint-views.ts";
import { BRIDGE_GATEWAY } from "../options/default-bridge.ts";

const connectSchema = z.object({
  Container: z.string(),
  EndpointConfig: endpointSchema.optional(),
});

const OWNER = { client: "docker" };

const COMMON = {
  Scope: "local",
  Driver: "bridge",
  EnableIPv6: false,
  Attachable: true,
  Options: {},
};

const BUILT_IN = ["bridge", "none"].map((Name) => ({
  ...COMMON,
  Name,
  Id: toDockerId(Name),
  Created: new Date(0).toISOString(),
  Internal: false,
  IPAM: { Driver: "default", Config: Name === "bridge" ? [{ Gateway: BRIDGE_GATEWAY }] : [] },
  Containers: {},
  Labels: {},
}));

const describe = (network: NetworkRecord) => ({
  ...COMMON,
  ...describeNetworkOptions(network),
  Name: network.name,
  Id: toDockerId(network.network_id),
  Created: network.created_at,
  Containers: Object.fromEntries(
    network.members.map(({ sandbox_id, name = sandbox_id, address }) => [
      toDockerId(sandbox_id),
      { Name: name, IPv4Address: network.subnet.replace(/^[^/]+/, address) },
    ]),
  ),
  Labels: withoutOwnerLabels(network.labels),
});

export const listNetworks = async ({ client, project }: Engine) =>
  (await client.call("GET /v1/networks")).items.filter((network) => network.project === project);

/** Like volumes, other networks can be used by their name. */
export const isDockers = (network: NetworkRecord): boolean =>
  readOwner(network)?.client === OWNER.client;

async function getNetwork(engine: Engine, text: string, status = 404): Promise<NetworkRecord> {
  const all = await listNetworks(engine);
  const found =
    all.find(({ name, network_id }) => name === text || toDockerId(network_id) === text) ??
    (await findByShortId(
      text,
      async () => all,
      (network) => network.network_id,
    ));
  if (found !== undefined) return found;
  if (BUILT_IN.some(({ Name }) => Name === text))
    throw new DockerError(403, `${text} is a pre-defined network and cannot be changed`);
  throw new DockerError(status, `network ${text} not found`);
}

/** Undefined without a private network. */
export async function listStartNetworks(engine: Engine, config: ContainerConfig) {
  const { NetworkMode = "", Links } = config.HostConfig;
  const wanted = new Map<string, JoinNetworkRequest & { name: string }>();
  for (const [text, endpoint] of Object.entries({
    [NetworkMode]: {},
    ...config.NetworkingConfig?.EndpointsConfig,
  })) {
    const request = toJoinRequest({ Links: text === NetworkMode ? Links : undefined, ...endpoint });
    if (/^(|default|bridge|none)$/.test(text)) {
      if (request.links === undefined) continue;
      const join = await prepareBridgeLinks(engine, config, request.links);
      wanted.set(join.name, join);
      continue;
    }
    // After a 404, clients would pull the image.
    const network = await getNetwork(engine, text, 400);
    await assertMayJoin(engine, network);
    wanted.set(network.name, { name: network.name, ...request });
  }
  return wanted.size > 0 ? [...wanted.values()] : undefined;
}

/** Docker shows only the containers that run. */
async function withRunningMembers(
  { client }: Engine,
  network: NetworkRecord,
): Promise<NetworkRecord> {
  const containers = await listAll(client, "GET /v1/sandboxes", {
    query: { cluster: true, owner: OWNER.client },
  });
  const stopped = new Set(
    containers.filter((sandbox) => !isMainRunning(sandbox)).map(({ sandbox_id }) => sandbox_id),
  );
  return {
    ...network,
    members: network.members.filter(({ sandbox_id }) => !stopped.has(sandbox_id)),
  };
}

/** For docker, only running containers keep a network in use. */
export async function removeNetwork(
  { client, events }: Engine,
  network: NetworkRecord,
): Promise<void> {
  await client.call("DELETE /v1/networks/{name}", {
    params: { name: network.name },
    query: { disconnect: OWNER.client },
  });
  events.publishNetwork("destroy", network);
}

/** Keeps the options of an endpoint that only `inspect` needs. */
async function storeEndpoint(
  { containers }: Engine,
  id: string,
  { name, network_id }: NetworkRecord,
  { IPAMConfig, DriverOpts, MacAddress }: EndpointConfig = {},
): Promise<void> {
  // Another request may have stored an endpoint since the caller has read the container.
  const container = await containers.get(id);
  const endpoint = { IPAMConfig, DriverOpts, MacAddress };
  if (!isSet([endpoint, findEndpointConfig(container, name, network_id)])) return;
  const EndpointsConfig = {
    ...container.config.NetworkingConfig?.EndpointsConfig,
    [name]: endpoint,
  };
  const config = { ...container.config, NetworkingConfig: { EndpointsConfig } };
  await containers.store(id, { ...container, config });
}

async function changeMember(
  engine: Engine,
  call: Exchange,
  text: string,
  method: "PUT" | "DELETE",
): Promise<void> {
  const { client, containers, watch } = engine;
  const { Container, EndpointConfig } = await call.json(connectSchema);
  const network = await getNetwork(engine, text);
  const { name } = network;
  const container = await containers.get(Container);
  const { sandbox, config, stored, name: own } = container;
  if (method === "PUT") await assertMayJoin(engine, network);
  if (config.HostConfig.NetworkMode === "none")
    throw new DockerError(400, "a container with the network none cannot be connected to networks");
  const isMember = stored.networks?.some((network) => network.name === name) === true;
  if (method === "PUT" && isMember && isMainRunning(sandbox))
    throw new DockerError(403, `endpoint with name ${own} already exists in network ${name}`);
  if (method === "DELETE" && !isMember)
    throw new DockerError(403, `container ${own} is not connected to network ${name}`);
  const params = { id: sandbox.sandbox_id, network: name };
  if (method === "DELETE")
    await client.call("DELETE /v1/sandboxes/{id}/networks/{network}", { params });
  else
    await client.call("PUT /v1/sandboxes/{id}/networks/{network}", {
      params,
      body: toJoinRequest(EndpointConfig),
    });
  await watch.change(container, () => storeEndpoint(engine, params.id, network, EndpointConfig));
  call.send(200);
}

export const dockerNetworkRoutes: EngineRoutes = {
  async "GET /networks"(engine, call) {
    const patterns = readNamePatterns(call);
    const fits = compileFilters<{ Name: string; Id: string; Labels: Record<string, string> }>(
      call,
      {
        name: ({ Name }, value) => patterns.test(value, Name),
        id: ({ Id }, value) => Id.startsWith(value),
        label: ({ Labels }, value) => labelFilter(value)(Labels),
        driver: (_network, value) => value === COMMON.Driver,
        scope: (_network, value) => value === COMMON.Scope,
        type: ({ Name }, value) =>
          BUILT_IN.some((network) => network.Name === Name) === (value === "builtin"),
      },
    );
    return [...BUILT_IN, ...(await listNetworks(engine)).filter(isDockers).map(describe)].filter(
      fits,
    );
  },
  "GET /networks/*": async (engine, _call, text) =>
    BUILT_IN.find(({ Name, Id }) => Name === text || Id === text) ??
    describe(await withRunningMembers(engine, await getNetwork(engine, text))),
  async "POST /networks/create"({ client, events }, call) {
    const { request, warnings } = toNetworkRequest(await call.json(networkOptionsSchema));
    const conflict = `network with name ${request.name} already exists`;
    const network = await client
      .call("POST /v1/networks", { body: { ...request, owner: OWNER } })
      .catch(replaceError("network_already_exists", 409, conflict));
    events.publishNetwork("create", network);
    call.send(201, { Id: toDockerId(network.network_id), Warning: warnings.join("; ") });
  },
  "POST /networks/*/connect": (engine, call, text) => changeMember(engine, call, text, "PUT"),
  "POST /networks/*/disconnect": (engine, call, text) => changeMember(engine, call, text, "DELETE"),
  async "DELETE /networks/*"(engine, _call, text) {
    await removeNetwork(engine, await getNetwork(engine, text)).catch((error: unknown) => {
      if (!isAppError(error, "network_in_use")) throw error;
      throw new DockerError(
        403,
        `error while removing network: network ${text} has active endpoints: ${error.message}`,
      );
    });
  },
  async "POST /networks/prune"(engine, call) {
    const NetworksDeleted: string[] = [];
    for (const network of (await listNetworks(engine))
      .filter(isDockers)
      .filter(compilePrune(engine, call))) {
      await removeNetwork(engine, network).then(
        () => NetworksDeleted.push(network.name),
        ignoreErrors("network_in_use", "network_not_found"),
      );
    }
    engine.events.publishPrune("network");
    return { NetworksDeleted };
  },
};
