/** Keeps the members in the records of networks: joins, starts, stops, moves, renames and deletions. */
import { z } from "zod";
import {
  AppError,
  type CallContext,
  KeyedLock,
  MAX_SANDBOX_NETWORKS,
  type NetworkMember,
  type NetworkRecord,
  type NetworkService,
  type SandboxInfo,
  type SandboxRequest,
  addMember,
  isAppError,
  isMainRunning,
  mayHaveBeenMissed,
  mayWorkIn,
  networkKey,
  ownReference,
  ownerRecordId,
  splitName,
  subnetsOverlap,
  usesNameServer,
  withoutUndefined,
  SUBNET_VERSION,
  withTimeLimit,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { type RpcHandlers, defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import { Sandboxes } from "../sandboxes/sandboxes.ts";
import { NOT_YET, WorkQueue } from "../../../system/work/work-queue.ts";
import { type AccessDeps, MemberAccess } from "./member-access.ts";
import type { Membership } from "./network-index.ts";
import { PacketSwitch } from "./packet-switch.ts";

/** A join waits this long for the other members to learn the new name. */
const REFRESH_MS = 5_000;
const SWEEP_MS = 5 * 60_000;
/** Groups the changes of members and voters that follow each other after a removal. */
const LOSS_SETTLE_MS = 1_000;

export const networkProtocol = defineProtocol({
  id: "network",
  subject: "a request about a private network",
  methods: {
    refresh: {
      request: z.object({ key: z.string().max(256) }),
      response: z.looseObject({}),
      timeoutMs: 2 * REFRESH_MS,
    },
    hold: {
      request: z.object({
        hold_id: z.string().max(64),
        network_ids: z.array(z.string().max(64)),
        ms: z.number().min(0).max(600_000),
      }),
      response: z.looseObject({ was_held: z.boolean() }),
      timeoutMs: 2 * REFRESH_MS,
    },
  },
});

export interface MemberDeps extends NodeDeps<
  | "nodeId"
  | "clock"
  | "catalog"
  | "records"
  | "queues"
  | "hub"
  | "nodes"
  | "members"
  | "transport"
  | "isInTouch"
> {
  readonly packets: PacketSwitch;
  readonly sandboxes: Pick<Sandboxes, "list" | "read" | "ended"> & AccessDeps["sandboxes"];
  readonly sandboxRpc: Pick<SandboxRpc, "find">;
}

/** Voters refuse other ids as invalid messages. */
export const isNetworkKey = (key: string): boolean => /^[\w./-]{1,256}$/.test(key);

export const networkNotFound = (key: string): AppError =>
  new AppError("network_not_found", `network ${JSON.stringify(splitName(key).name)} not found`);

/** A member reaches every port of the others, so the rule is that for their sandboxes. */
export function assertMayUseNetwork({ caller }: CallContext, network: NetworkRecord): void {
  if (caller === undefined || mayWorkIn(caller, network)) return;
  const text = `${caller.actor} did not create the network ${network.name}: other networks need the role write`;
  throw new AppError("forbidden", text, { meta: { role_needed: "write" } });
}

export const describeMember = ({
  sandbox_id,
  created_at,
  node_id,
  move_count,
  name,
}: SandboxInfo) => ({ sandbox_id, created_at, node_id, move_count, name });

const isOf = (member: NetworkMember) => (other: Pick<NetworkMember, "sandbox_id" | "created_at">) =>
  other.sandbox_id === member.sandbox_id && other.created_at === member.created_at;

/** A member keeps its interface. With the default network, eth0 has that network's address. */
function chooseInterface(
  memberships: readonly Membership[],
  name: string,
  spec: SandboxRequest,
): number {
  let free = spec.default_network === true ? 1 : 0;
  while (memberships.some(({ member }) => member.interface === free)) free++;
  return memberships.find(({ network }) => network.name === name)?.member.interface ?? free;
}

export class NetworkMembers {
  readonly rpc;
  readonly #deps: MemberDeps;
  readonly #access: MemberAccess;
  readonly #joins = new KeyedLock();

  constructor(deps: MemberDeps) {
    const { records, packets, clock } = (this.#deps = deps);
    this.#access = new MemberAccess(deps);
    const handlers: RpcHandlers<typeof networkProtocol.methods> = {
      async refresh({ key }) {
        await records.read("network", key);
        const connections = packets.follow(key).map((id) => packets.connect(id));
        await withTimeLimit(Promise.allSettled(connections), { clock, ms: REFRESH_MS });
        return {};
      },
      hold: async ({ hold_id, network_ids, ms }) => ({
        was_held: await packets.hold(hold_id, network_ids, ms),
      }),
    };
    serveRpc(deps.transport, networkProtocol, handlers);
    this.rpc = createRpcClient(deps, networkProtocol, handlers);
  }

  /** @returns the function that stops it */
  start(): () => Promise<void> {
    const { queues, hub, catalog, packets, records, nodeId, members } = this.#deps;
    const listKeys = () => [...records.list("network")].map(networkKey);
    const changes: WorkQueue = queues.start({
      name: "network-members",
      concurrency: 4,
      list: listKeys,
      watch: () => [
        catalog.subscribe(({ kind, id }) => kind === "network" && changes.add(id)),
        hub.subscribe(({ type, subject, node_id }) => {
          if (type !== "sandbox" || node_id !== undefined) return;
          for (const { network } of packets.index.listById(subject))
            changes.add(networkKey(network));
        }),
      ],
      run: (key) => this.#publishChanges(key),
    });
    // For sandboxes that were lost with a disk or a node, and for the members of a backup.
    const sweep = async () => {
      const isOwn = ({ node_id }: NetworkMember) =>
        (members.has(node_id) ? node_id : members.nodes()[0]) === nodeId;
      for (const key of listKeys()) await this.removeMissing(key, isOwn);
    };
    const stopSweeps = queues.every("network-sweep", SWEEP_MS, sweep);
    const afterLosses: WorkQueue = queues.start({
      name: "network-losses",
      list: () => [""],
      watch: () => [members.onChange(() => afterLosses.addAfter(LOSS_SETTLE_MS))],
      isDue: () => (members.config()?.losses ?? []).length > 0,
      run: () => (this.#deps.isInTouch() ? sweep() : NOT_YET),
    });
    const access = this.#access.start();
    return async () => {
      void access.stop();
      void changes.stop();
      void afterLosses.stop();
      await stopSweeps();
    };
  }

  /** Gossip would bring the record as well, but perhaps after the new member's first packet. */
  async announce(network: NetworkRecord): Promise<void> {
    const { nodeId, nodes } = this.#deps;
    const ids = new Set([nodeId, ...network.members.map(({ node_id }) => node_id)]);
    await Promise.allSettled(
      [...ids]
        .filter((id) => nodes.get(id)?.healthy)
        .map((id) => this.rpc.call(id, "refresh", { key: networkKey(network) })),
    );
  }

  /**
   * Resolves when the other members find the names of a sandbox whose command starts. A start needs
   * no quorum, so the wait is limited, and the queues repeat what has failed.
   */
  announceStart = async (id: string): Promise<void> => {
    const { packets, nodeId, clock } = this.#deps;
    const isRemoteClient = (member: NetworkMember) =>
      usesNameServer(member) && member.node_id !== nodeId;
    const steps = [
      ...packets.listNameClients(id).map((other) => packets.connect(other)),
      ...packets.index
        .listById(id)
        .filter(({ network }) => network.members.some(isRemoteClient))
        .map(async ({ network }) => {
          await this.#change(networkKey(network), this.#updateMember);
          await this.announce(network);
        }),
    ];
    if (steps.length > 0) await withTimeLimit(Promise.allSettled(steps), { clock, ms: REFRESH_MS });
  };

  join: NetworkService["join"] = async (idOrName, name, request, context) => {
    const { sandboxes, packets, records } = this.#deps;
    const { info, spec } = sandboxes.read(idOrName);
    const {
      aliases = [],
      address,
      links,
      name_server = spec.guest?.container !== undefined,
    } = request;
    const key = ownReference(info.project, name);
    if (!isNetworkKey(key)) throw networkNotFound(key);
    const add = (network: NetworkRecord | undefined) => {
      if (network === undefined || network.project !== info.project) throw networkNotFound(key);
      assertMayUseNetwork(context, network);
      const memberships = packets.index.list(info);
      const others = memberships
        .map((membership) => membership.network)
        .filter((other) => other.name !== network.name);
      const clash = others.find(({ subnet }) => subnetsOverlap(subnet, network.subnet));
      if (clash !== undefined)
        throw new AppError(
          "network_conflict",
          `the networks ${clash.name} and ${network.name} have the same addresses`,
        );
      // The guest gets its node's range at its next boot.
      const ofNode = this.#deps.nodes.get(info.node_id)?.versions_extra[SUBNET_VERSION];
      const taken = [info.guest_subnet, ofNode].find(
        (subnet) => subnet !== undefined && subnetsOverlap(subnet, network.subnet),
      );
      if (taken !== undefined)
        throw new AppError(
          "network_conflict",
          `the subnet ${network.subnet} of network ${network.name} overlaps ${taken}, which is the guest_subnet of the sandbox or its node`,
        );
      if (others.length >= MAX_SANDBOX_NETWORKS)
        throw new AppError(
          "network_conflict",
          `a sandbox can be in ${MAX_SANDBOX_NETWORKS} networks`,
        );
      return addMember(network, {
        ...describeMember(info),
        hostname: spec.guest?.hostname,
        aliases,
        address,
        links,
        interface: name_server ? chooseInterface(memberships, network.name, spec) : undefined,
        stopped: (name_server && !isMainRunning(info)) || undefined,
      });
    };
    return this.#joins.run(info.sandbox_id, async () => {
      const network = await this.#access.change(info.sandbox_id, "join", key, () =>
        records.update("network", key, add),
      );
      if (network === undefined) throw networkNotFound(key);
      await this.announce(network);
      await packets.connect(info.sandbox_id).catch(async (error: unknown) => {
        // After other errors, such as a pause, the guest gets its address later.
        if (!isAppError(error, "driver_unsupported")) return;
        await this.leave(info.sandbox_id, name);
        throw error;
      });
      return network;
    });
  };

  leave: NetworkService["leave"] = async (idOrName, name) => {
    const { sandbox_id, project } = this.#deps.sandboxes.read(idOrName).info;
    const key = ownReference(project, name);
    if (!isNetworkKey(key)) throw networkNotFound(key);
    const network = await this.#access.change(sandbox_id, "leave", key, () =>
      this.#change(key, (member) => (member.sandbox_id === sandbox_id ? [] : member)),
    );
    if (network === undefined) throw networkNotFound(key);
    await this.announce(network);
  };

  /** Removes the members of which it is certain that they are gone. */
  async removeMissing(
    key: string,
    isChecked: (member: NetworkMember) => boolean = () => true,
  ): Promise<void> {
    const { records, sandboxRpc, sandboxes } = this.#deps;
    for (const member of records.get("network", key)?.members.filter(isChecked) ?? []) {
      const { sandbox_id, created_at } = member;
      const [own] = sandboxes.list([sandbox_id]);
      if (own?.created_at === created_at) continue;
      if (own === undefined) {
        const ownerId = ownerRecordId("sandbox", sandbox_id, created_at);
        const before = records.get("owner", ownerId);
        const { location, unanswered } = await sandboxRpc.find(sandbox_id);
        const isKept =
          location === undefined
            ? unanswered.length > 0 ||
              mayHaveBeenMissed(before, await records.read("owner", ownerId))
            : !location.isEnded;
        if (isKept) continue;
      }
      await this.#change(key, (other) => (isOf(member)(other) ? [] : other));
    }
  }

  /** Returns the same object if the record is right about the member. */
  #updateMember = (member: NetworkMember, network: NetworkRecord): NetworkMember | [] => {
    const { sandboxes, nodeId, members } = this.#deps;
    const isHere = member.node_id === nodeId;
    const info = sandboxes.list([member.sandbox_id]).find(isOf(member));
    if (info === undefined) return isHere && sandboxes.ended().some(isOf(member)) ? [] : member;
    const hasArrived =
      (info.move_count ?? 0) > (member.move_count ?? 0) ||
      (!isHere && !members.has(member.node_id));
    const stopped = (!isMainRunning(info) && network.members.some(usesNameServer)) || undefined;
    return hasArrived || (isHere && (info.name !== member.name || stopped !== member.stopped))
      ? withoutUndefined({ ...member, ...describeMember(info), node_id: nodeId, stopped })
      : member;
  };

  async #publishChanges(key: string): Promise<void> {
    const network = this.#deps.records.get("network", key);
    if (network?.members.some((member) => this.#updateMember(member, network) !== member))
      await this.#change(key, this.#updateMember);
  }

  #change(
    key: string,
    change: (member: NetworkMember, network: NetworkRecord) => NetworkMember | [],
  ) {
    return this.#deps.records.update(
      "network",
      key,
      (network) =>
        network && {
          ...network,
          members: network.members.flatMap((member) => change(member, network)),
        },
    );
  }
}
