/** Creates, deletes and forks the records of networks. */
import {
  defineIndex,
  qualifiedName,
  toSubnetBlock,
  NETWORKS_BY_PROJECT,
  NETWORKS_BY_MEMBER,
  AppError,
  assertNetworkUnused,
  type CallContext,
  KeyedLock,
  type NetworkRecord,
  type NetworkService,
  assertWithinSubnet,
  chooseSubnet,
  findEnvironment,
  isAppError,
  networkKey,
  splitName,
  timestampNow,
  withoutOperations,
  withoutUndefined,
  completeOwner,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { Environment, Environments } from "./environments.ts";
import {
  NetworkMembers,
  assertMayUseNetwork,
  isNetworkKey,
  networkNotFound,
} from "./network-members.ts";
import { listOperations } from "./pending-operations.ts";
import { assertNoForkLeft } from "./settlement.ts";
import type { WithinLimit } from "../limits/reservations.ts";
import { readLimitUse, toLimitError } from "../limits/record-limits.ts";

const NETWORKS_BY_BLOCK = defineIndex("network", ({ project, subnet }) => [
  qualifiedName(project, toSubnetBlock(subnet)),
]);

export interface NetworkServiceDeps extends NodeDeps<"clock" | "random" | "records"> {
  readonly networkMembers: NetworkMembers;
  readonly environments: Environments;
  readonly sandboxRpc: Pick<SandboxRpc, "list">;
  readonly withinLimit: WithinLimit;
}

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

/** Spares a fork's work. Only `add` decides. @throws AppError quota_exceeded */
function assertFits(
  deps: NetworkServiceDeps,
  project: string | undefined,
  requested: number,
): void {
  const scope = { kind: "network", project } as const;
  const use = readLimitUse(deps, scope);
  if (use.used + requested > use.limit) throw toLimitError(scope, use, requested);
}

const describeNew = ({ clock, random }: NetworkServiceDeps, { actor, caller }: CallContext) => ({
  network_id: `net-${Buffer.from(random.bytes(12)).toString("hex")}`,
  created_at: timestampNow(clock),
  created_by: actor,
  token_id: caller?.token_id,
});

async function add(
  { records, withinLimit }: NetworkServiceDeps,
  wanted: NetworkRecord,
): Promise<NetworkRecord> {
  const key = networkKey(wanted);
  const stored = await withinLimit({ kind: "network", project: wanted.project }, key, () =>
    records.update("network", key, (current) =>
      current === undefined ? withoutUndefined(wanted) : undefined,
    ),
  );
  if (stored?.network_id === wanted.network_id) return stored;
  throw new AppError("network_already_exists", `network ${wanted.name} already exists`);
}

/** All requests for connected networks choose the same record, and so take turns. */
async function locateEnvironment(
  deps: NetworkServiceDeps,
  key: string,
  context: CallContext,
): Promise<Environment> {
  const listConnected = async () => {
    const first = await readNetwork(deps, key);
    assertMayUseNetwork(context, first);
    return findEnvironment(first, (id) => deps.records.index(NETWORKS_BY_MEMBER).list(id)).map(
      networkKey,
    );
  };
  const keys = await listConnected();
  return {
    name: splitName(key).name,
    key: keys.toSorted()[0] ?? key,
    read: async () => readAll(deps, await listConnected(), context),
  };
}

async function readAll(deps: NetworkServiceDeps, keys: readonly string[], context: CallContext) {
  for (const key of keys) await deps.networkMembers.removeMissing(key);
  const networks = await Promise.all(keys.map((key) => readNetwork(deps, key)));
  for (const network of networks) assertMayUseNetwork(context, network);
  return networks;
}

async function fork(deps: NetworkServiceDeps, key: string, count: number, context: CallContext) {
  const environment = await locateEnvironment(deps, key, context);
  const read = async () => {
    const networks = await environment.read();
    assertFits(deps, splitName(key).project, count * networks.length);
    return networks;
  };
  const made = await deps.environments.fork({ ...environment, read }, count, context, (network) =>
    add(deps, network),
  );
  await Promise.all(made.map((network) => deps.networkMembers.announce(network)));
  return made;
}

async function deleteUnused(
  deps: NetworkServiceDeps,
  before: NetworkRecord,
  context: CallContext,
  owner: string | undefined,
): Promise<void> {
  const { records, networkMembers, environments } = deps;
  const key = networkKey(before);
  // An interrupted operation may have left sandboxes to delete.
  if (listOperations(before).length > 0)
    await environments.operations.whenIdle(key, () => Promise.resolve(true));
  await networkMembers.removeMissing(key);
  const removable =
    owner === undefined || before.members.length === 0
      ? []
      : (await deps.sandboxRpc.list({ owner, project: before.project })).items;
  // A single write, so that a refusal disconnects nobody.
  await records.update("network", key, (network) => {
    if (network === undefined) return undefined;
    assertNetworkUnused(network, removable, context);
    assertNoForkLeft(listOperations(network), network.name);
    return null;
  });
  if (removable.length > 0) await networkMembers.announce(before);
}

export function createNetworkService(deps: NetworkServiceDeps): NetworkService {
  const { records, networkMembers, environments } = deps;
  const creations = new KeyedLock();
  const change = (operation: "pause" | "resume") => async (key: string, context: CallContext) =>
    environments.change(operation, await locateEnvironment(deps, key, context), context);
  return {
    list: (project) =>
      (project === undefined
        ? [...records.list("network")]
        : records.index(NETWORKS_BY_PROJECT).list(project)
      ).map(withoutOperations),
    get: (key) => readNetwork(deps, key).then(withoutOperations),
    create: (request, context) =>
      creations.run(context.caller?.project ?? "", async () => {
        const { name, subnet, internal = false, labels = {}, owner, ...options } = request;
        const project = context.caller?.project;
        assertWithinSubnet(request);
        const isTaken = (block: string) =>
          records.index(NETWORKS_BY_BLOCK).count(qualifiedName(project, block)) > 0;
        return add(deps, {
          ...describeNew(deps, context),
          name,
          project,
          subnet: subnet ?? chooseSubnet(name, isTaken),
          ...options,
          internal,
          ...completeOwner({ labels, owner }),
          members: [],
        });
      }),
    async delete(key, context, { disconnect, withSandboxes = false } = {}) {
      const before = await readNetwork(deps, key);
      assertMayUseNetwork(context, before);
      if (!withSandboxes) return deleteUnused(deps, before, context, disconnect);
      const read = () => readAll(deps, [key], context);
      await environments
        .delete({ name: before.name, key, read }, context)
        .catch((error: unknown) => {
          // An earlier deletion has been completed meanwhile.
          if (!isAppError(error, "network_not_found")) throw error;
        });
    },
    join: (...input) => networkMembers.join(...input).then(withoutOperations),
    leave: networkMembers.leave,
    pause: change("pause"),
    resume: change("resume"),
    fork: (...input) => fork(deps, ...input),
  };
}
