/** Creates, deletes and forks the records of networks. */
import {
  AppError,
  type CallContext,
  KeyedLock,
  type NetworkRecord,
  type NetworkService,
  assertWithinSubnet,
  chooseSubnet,
  findEnvironment,
  listMemberNames,
  listServedNames,
  networkKey,
  pickFields,
  splitName,
  timestampNow,
  usesNameServer,
  withoutUndefined,
  completeOwner,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SandboxRpc } from "../sandboxes/sandbox-rpc.ts";
import { Environments } from "./environments.ts";
import {
  NetworkMembers,
  assertMayUseNetwork,
  isNetworkKey,
  networkNotFound,
} from "./network-members.ts";
import { assertNetworkUnused } from "./network-use.ts";

/** Every node holds all records, so a project without a quota has this limit. */
const MAX_NETWORKS = 2_048;

export interface NetworkServiceDeps extends NodeDeps<"clock" | "random" | "records"> {
  readonly networkMembers: NetworkMembers;
  readonly environments: Environments;
  readonly sandboxRpc: Pick<SandboxRpc, "list">;
}

const listOwn = ({ records }: NetworkServiceDeps, project: string | undefined) =>
  [...records.list("network")].filter((one) => one.project === project);

/** A node without a quorum uses its own catalog. @throws AppError network_not_found */
export async function readNetwork(
  { records }: NodeDeps<"records">,
  key: string,
): Promise<NetworkRecord> {
  const network = !isNetworkKey(key)
    ? undefined
    : await records.read("network", key).catch(() => records.get("network", key));
  if (network === undefined) throw networkNotFound(key);
  return network;
}

/** @throws AppError quota_exceeded */
function assertFits(
  deps: NetworkServiceDeps,
  project: string | undefined,
  requested: number,
): void {
  const limit = deps.records.get("project", project ?? "")?.project?.max_networks ?? MAX_NETWORKS;
  const used = listOwn(deps, project).length;
  if (used + requested <= limit) return;
  const owner = project === undefined ? "the operator" : `project ${project}`;
  const meta = { project, quota: "max_networks", limit, used, requested, hint: "delete networks" };
  throw new AppError(
    "quota_exceeded",
    `${owner} may have ${limit} networks (max_networks); it has ${used}`,
    { meta },
  );
}

const describeNew = ({ clock, random }: NetworkServiceDeps, { actor, caller }: CallContext) => ({
  network_id: `net-${Buffer.from(random.bytes(12)).toString("hex")}`,
  created_at: timestampNow(clock),
  created_by: actor,
  token_id: caller?.token_id,
});

async function add({ records }: NetworkServiceDeps, wanted: NetworkRecord): Promise<NetworkRecord> {
  const stored = await records.update("network", networkKey(wanted), (current) =>
    current === undefined ? withoutUndefined(wanted) : undefined,
  );
  if (stored?.network_id === wanted.network_id) return stored;
  throw new AppError("network_already_exists", `network ${wanted.name} already exists`);
}

async function readEnvironment(deps: NetworkServiceDeps, key: string, context: CallContext) {
  const first = await readNetwork(deps, key);
  const known = findEnvironment(first, listOwn(deps, first.project));
  for (const one of known) await deps.networkMembers.removeMissing(networkKey(one));
  const networks = await Promise.all(known.map((one) => readNetwork(deps, networkKey(one))));
  for (const network of networks) assertMayUseNetwork(context, network);
  return networks;
}

async function fork(deps: NetworkServiceDeps, key: string, count: number, context: CallContext) {
  const { environments, networkMembers, records, random } = deps;
  const networks = await readEnvironment(deps, key, context);
  assertFits(deps, splitName(key).project, count * networks.length);
  return environments.fork(networks, count, async (copies) => {
    const wanted = Array.from({ length: count }, () => random.uuid().slice(0, 8)).flatMap(
      (suffix, index) =>
        networks.map((network) => ({
          ...network,
          ...describeNew(deps, context),
          name: `${network.name.slice(0, 119)}-${suffix}`,
          // Compose would take a copy with its labels for the original.
          labels: {},
          owner: undefined,
          forked_from: network.name,
          domain: network.domain ?? network.name,
          members: network.members.flatMap((member) => {
            const copy = copies.get(member.sandbox_id)?.[index];
            return copy === undefined
              ? []
              : {
                  ...copy,
                  ...pickFields(member, ["address", "interface"]),
                  ...(member.links && {
                    // A link may name its target by the id, which the target's copy lacks.
                    links: member.links.map(({ name, alias }) => ({
                      name: copies.get(name)?.[index]?.sandbox_id ?? name,
                      alias,
                    })),
                  }),
                  aliases: (usesNameServer(member) ? listServedNames : listMemberNames)(member),
                };
          }),
        })),
    );
    const made: NetworkRecord[] = [];
    try {
      for (const network of wanted) made.push(await add(deps, network));
    } catch (error) {
      await Promise.allSettled(
        made.map((one) => records.update("network", networkKey(one), () => null)),
      );
      throw error;
    }
    await Promise.all(made.map((one) => networkMembers.announce(one)));
    return made;
  });
}

export function createNetworkService(deps: NetworkServiceDeps): NetworkService {
  const { records, networkMembers, environments } = deps;
  const creations = new KeyedLock();
  const change = (operation: "pause" | "resume") => async (key: string, context: CallContext) =>
    environments.change(operation, await readEnvironment(deps, key, context));
  return {
    list: () => [...records.list("network")],
    get: (key) => readNetwork(deps, key),
    create: (request, context) =>
      creations.run(context.caller?.project ?? "", async () => {
        const { name, subnet, internal = false, labels = {}, owner, ...options } = request;
        const project = context.caller?.project;
        assertWithinSubnet(request);
        assertFits(deps, project, 1);
        return add(deps, {
          ...describeNew(deps, context),
          name,
          project,
          subnet: subnet ?? chooseSubnet(name, listOwn(deps, project)),
          ...options,
          internal,
          ...completeOwner({ labels, owner }),
          members: [],
        });
      }),
    async delete(key, context, owner) {
      const before = await readNetwork(deps, key);
      assertMayUseNetwork(context, before);
      await networkMembers.removeMissing(key);
      const removable =
        owner === undefined || before.members.length === 0
          ? []
          : (await deps.sandboxRpc.list({ owner, project: before.project })).items;
      // A single write, so that a refusal disconnects nobody.
      await records.update("network", key, (network) => {
        if (network !== undefined) assertNetworkUnused(network, removable, context);
        return network && null;
      });
      if (removable.length > 0) await networkMembers.announce(before);
    },
    join: networkMembers.join,
    leave: networkMembers.leave,
    pause: change("pause"),
    resume: change("resume"),
    fork: (...input) => fork(deps, ...input),
  };
}
