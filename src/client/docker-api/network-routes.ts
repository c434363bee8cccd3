/** Routes of `docker network`. */
import { z } from "zod";
import {
  type JoinNetworkRequest,
  type NetworkRecord,
  isMainRunning,
  labelFilter,
} from "../../domain/index.ts";
import { memberPath, networkPath } from "../api/sandbox-path.ts";
import {
  type ContainerConfig,
  endpointSchema,
  refuseOthers,
  toJoinRequest,
  unsupported,
} from "./container-config.ts";
import { CONTAINER_LABEL } from "./containers.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { DockerError, ignoreErrors, replaceError } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import { compileFilters } from "./filters.ts";
import { findByShortId, toDockerId } from "./ids.ts";
import { compilePrune } from "./prune-routes.ts";

const rangeSchema = z.looseObject({ Subnet: z.string(), Gateway: z.string() }).partial();
const ipamSchema = z
  .looseObject({ Driver: z.enum(["", "default"]), Config: z.array(rangeSchema).max(1) })
  .partial();
const createSchema = z
  .looseObject({
    Driver: z.string(),
    Internal: z.boolean(),
    Labels: z.record(z.string(), z.string()),
    IPAM: ipamSchema,
    // Every network is like this.
    CheckDuplicate: z.boolean(),
    Attachable: z.boolean(),
    EnableIPv4: z.literal(true),
  })
  .partial()
  .extend({ Name: z.string() });
const connectSchema = z.object({
  Container: z.string(),
  EndpointConfig: endpointSchema.optional(),
});

const COMMON = {
  Scope: "local",
  Driver: "bridge",
  EnableIPv6: false,
  Attachable: true,
  Options: {},
};

/** Clients inside a container look for published ports at the bridge's gateway. */
const BUILT_IN = ["bridge", "none"].map((Name) => ({
  ...COMMON,
  Name,
  Id: toDockerId(Name),
  Created: new Date(0).toISOString(),
  Internal: false,
  IPAM: { Driver: "default", Config: Name === "bridge" ? [{ Gateway: "127.0.0.1" }] : [] },
  Containers: {},
  Labels: {},
}));

const describe = ({
  name,
  network_id,
  created_at,
  subnet,
  internal,
  members,
  labels: { [CONTAINER_LABEL]: _mark, ...Labels },
}: NetworkRecord) => ({
  ...COMMON,
  Name: name,
  Id: toDockerId(network_id),
  Created: created_at,
  Internal: internal,
  IPAM: { Driver: "default", Config: [{ Subnet: subnet }] },
  Containers: Object.fromEntries(
    members.map((one) => [
      toDockerId(one.sandbox_id),
      { Name: one.name ?? one.sandbox_id, IPv4Address: subnet.replace(/^[^/]+/, one.address) },
    ]),
  ),
  Labels,
});

const listNetworks = async ({ client, project }: Engine) =>
  ((await client.json("/v1/networks")) as { items: NetworkRecord[] }).items.filter(
    (one) => one.project === project,
  );

/** Like volumes, other networks can be used by their name. */
const isDockers = ({ labels }: NetworkRecord): boolean => CONTAINER_LABEL in labels;

async function getNetwork(engine: Engine, text: string, status = 404): Promise<NetworkRecord> {
  const all = await listNetworks(engine);
  const found =
    all.find(({ name, network_id }) => name === text || toDockerId(network_id) === text) ??
    (await findByShortId(
      text,
      async () => all,
      (one) => one.network_id,
    ));
  if (found !== undefined) return found;
  if (BUILT_IN.some(({ Name }) => Name === text))
    throw new DockerError(403, `${text} is a pre-defined network and cannot be changed`);
  throw new DockerError(status, `network ${text} not found`);
}

/** Undefined without a private network. */
export async function listStartNetworks(
  engine: Engine,
  { HostConfig: { NetworkMode = "" }, NetworkingConfig }: ContainerConfig,
) {
  const wanted = new Map<string, JoinNetworkRequest & { name: string }>();
  for (const [text, endpoint] of Object.entries({
    [NetworkMode]: {},
    ...NetworkingConfig?.EndpointsConfig,
  })) {
    const request = toJoinRequest(endpoint);
    if (/^(|default|bridge|none)$/.test(text)) continue;
    // After a 404, clients would pull the image.
    const { name } = await getNetwork(engine, text, 400);
    wanted.set(name, { name, ...request });
  }
  return wanted.size > 0 ? [...wanted.values()] : undefined;
}

/** For docker, only running containers keep a network in use. */
async function withRunningMembers(
  { containers }: Engine,
  network: NetworkRecord,
): Promise<NetworkRecord> {
  const running = new Set(
    (await containers.listAllSandboxes())
      .filter((one) => isMainRunning(one) || !(CONTAINER_LABEL in one.labels))
      .map(({ sandbox_id }) => sandbox_id),
  );
  return {
    ...network,
    members: network.members.filter(({ sandbox_id }) => running.has(sandbox_id)),
  };
}

/** @returns false if it is in use */
async function remove(engine: Engine, network: NetworkRecord): Promise<boolean> {
  const { client } = engine;
  if ((await withRunningMembers(engine, network)).members.length > 0) return false;
  for (const { sandbox_id } of network.members)
    await client
      .json(memberPath(sandbox_id, network.name), { method: "DELETE" })
      .catch(ignoreErrors("sandbox_not_found"));
  await client.json(networkPath(network.name), { method: "DELETE" });
  return true;
}

async function changeMember(
  engine: Engine,
  call: Exchange,
  text: string,
  method: "PUT" | "DELETE",
): Promise<void> {
  const { client, containers } = engine;
  const { Container, EndpointConfig } = connectSchema.parse(await call.json());
  const { name } = await getNetwork(engine, text);
  const { id, sandbox, config } = await containers.get(Container);
  const mode = config.HostConfig.NetworkMode ?? "";
  if (mode === "none")
    throw new DockerError(400, "a container with the network none cannot be connected to networks");
  await client.json(memberPath(sandbox.sandbox_id, name), {
    method,
    body: method === "PUT" ? toJoinRequest(EndpointConfig) : undefined,
  });
  const now = await containers.get(id);
  const isOpen =
    !config.NetworkDisabled &&
    (/^(|default|bridge)$/.test(mode) ||
      now.stored.networks?.some(({ internal }) => !internal) === true);
  if (isOpen !== (now.sandbox.network?.allow_internet_access !== false))
    await containers.withGuest(now, () =>
      client.json(`${now.path}/network`, {
        method: "PUT",
        body: { allow_internet_access: isOpen },
      }),
    );
  call.send(200);
}

export const dockerNetworkRoutes: EngineRoutes = {
  async "GET /networks"(engine, call) {
    const fits = compileFilters<{ Name: string; Id: string; Labels: Record<string, string> }>(
      call,
      {
        name: ({ Name }, value) => new RegExp(value).test(Name),
        id: ({ Id }, value) => Id.startsWith(value),
        label: ({ Labels }, value) => labelFilter(value)(Labels),
        driver: (_network, value) => value === COMMON.Driver,
        scope: (_network, value) => value === COMMON.Scope,
        type: ({ Name }, value) =>
          BUILT_IN.some((one) => one.Name === Name) === (value === "builtin"),
      },
    );
    return [...BUILT_IN, ...(await listNetworks(engine)).filter(isDockers).map(describe)].filter(
      fits,
    );
  },
  "GET /networks/*": async (engine, _call, text) =>
    BUILT_IN.find(({ Name, Id }) => Name === text || Id === text) ??
    describe(await withRunningMembers(engine, await getNetwork(engine, text))),
  async "POST /networks/create"({ client }, call) {
    const given = createSchema.parse(await call.json());
    const { Name: name, Driver, Internal: internal, Labels, IPAM } = given;
    const [range] = IPAM?.Config ?? [];
    refuseOthers(given, createSchema, "a network");
    refuseOthers(IPAM, ipamSchema, "a network");
    refuseOthers(range, rangeSchema, "a network");
    if (Driver && Driver !== COMMON.Driver) throw unsupported(`the network driver ${Driver}`);
    const body = {
      name,
      internal,
      subnet: range?.Subnet || undefined,
      labels: { ...Labels, [CONTAINER_LABEL]: "" },
    };
    const { network_id } = (await client
      .json("/v1/networks", { method: "POST", body })
      .catch(
        replaceError("network_already_exists", 409, `network with name ${name} already exists`),
      )) as NetworkRecord;
    call.send(201, {
      Id: toDockerId(network_id),
      Warning: range?.Gateway ? "Gateway has no effect: each container has its own way out" : "",
    });
  },
  "POST /networks/*/connect": (engine, call, text) => changeMember(engine, call, text, "PUT"),
  "POST /networks/*/disconnect": (engine, call, text) => changeMember(engine, call, text, "DELETE"),
  async "DELETE /networks/*"(engine, _call, text) {
    if (!(await remove(engine, await getNetwork(engine, text))))
      throw new DockerError(
        403,
        `error while removing network: network ${text} has active endpoints`,
      );
  },
  async "POST /networks/prune"(engine, call) {
    const NetworksDeleted = [];
    for (const network of (await listNetworks(engine))
      .filter(isDockers)
      .filter(compilePrune(engine, call))) {
      if (await remove(engine, network)) NetworksDeleted.push(network.name);
    }
    return { NetworksDeleted };
  },
};
