/**
 * Passes packets between the members of each network, and gives this node's guests their addresses
 * and names. It keeps no state of connections, so they survive moves and restarts.
 */
import { isDeepStrictEqual } from "node:util";
import {
  type GuestNetworks,
  KeyedLock,
  type NetworkLink,
  type NetworkMember,
  type RuntimeDriver,
  type SandboxInfo,
  findClientAddress,
  hasProcess,
  isAsleep,
  isMainRunning,
  networkKey,
  pickFields,
  supportsMounts,
  toAddressNumber,
  usesNameServer,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { Sandboxes } from "../sandboxes/sandboxes.ts";
import { RETRY, WorkQueue } from "../work/work-queue.ts";
import { type MemberState, toGuestNetworks } from "./guest-networks.ts";
import { NetworkIndex } from "./network-index.ts";
import { PacketPipes } from "./packet-pipes.ts";

const IP = { headBytes: 20, sourceAt: 12, destinationAt: 16 };
const MAX_BACKLOG_BYTES = 4 * 1_048_576;
/** Packets that are kept for a guest without a link. */
const MAX_WAITING = 16;
/** A limited guest may send or receive this much at once, or the bytes of a second. */
const MIN_BURST_BYTES = 131_072;

export interface SwitchDeps extends NodeDeps<
  "nodeId" | "clock" | "catalog" | "records" | "queues" | "hub" | "nodes" | "members" | "transport"
> {
  readonly sandboxes: Pick<Sandboxes, "list" | "wake" | "findRow">;
  readonly driver: Pick<RuntimeDriver, "guest">;
}

/** A member on this node. */
interface Port {
  info: SandboxInfo;
  /** The network's id for each of the guest's addresses. */
  networks: ReadonlyMap<number, string>;
  link?: NetworkLink;
  applied?: GuestNetworks;
  readonly waiting: Uint8Array[];
  /** The times up to which the guest's rate is used up. */
  readonly busyUntil: { sent: number; received: number };
}

/** Undefined for what is no IPv4 packet. */
const readAddress = (packet: Uint8Array, at: number): number | undefined =>
  packet.length < IP.headBytes || (packet[0] ?? 0) >> 4 !== 4
    ? undefined
    : new DataView(packet.buffer, packet.byteOffset).getUint32(at);

export class PacketSwitch {
  readonly index = new NetworkIndex();
  readonly #deps: SwitchDeps;
  readonly #ports = new Map<string, Port>();
  readonly #pipes: PacketPipes;
  readonly #queue: WorkQueue;
  readonly #watchers = new Set<(sandboxId: string) => void>();
  readonly #silentNodes = new Set<string>();
  readonly #lock = new KeyedLock();
  /** Networks whose packets are dropped, by the id of the operation that needs that. */
  readonly #holds = new Map<string, { networkIds: readonly string[]; timer: { cancel(): void } }>();

  constructor(deps: SwitchDeps) {
    const { catalog, hub, nodes } = deps;
    this.#deps = deps;
    this.#pipes = new PacketPipes(deps);
    this.#queue = deps.queues.create({
      name: "network-links",
      concurrency: Infinity,
      retry: RETRY.bulk,
      watch: () => [
        catalog.subscribe(({ kind, id }) => kind === "network" && this.follow(id)),
        hub.subscribe(({ type, subject, node_id }) => {
          if (type === "sandbox" && node_id === undefined) this.#update(subject);
        }),
        nodes.onChange((nodeId) => this.#followNode(nodeId)),
      ],
      run: (id) => this.connect(id),
    });
  }

  /** @returns the function that stops it */
  start(): () => Promise<void> {
    this.#queue.start();
    for (const network of this.#deps.records.list("network")) this.follow(networkKey(network));
    return async () => {
      void this.#queue.stop();
      // The guests then keep their packets for the next daemon.
      for (const { link, info } of this.#ports.values()) if (hasProcess(info)) link?.close();
      this.#ports.clear();
      this.#pipes.close();
    };
  }

  /** Applies the catalog's record of a network. @returns the sandboxes that it concerns */
  follow(key: string): string[] {
    const ids = this.index.set(key, this.#deps.records.get("network", key));
    for (const id of ids) this.#update(id);
    return ids;
  }

  /** Reports each sandbox whose state or networks have changed. @returns how to unsubscribe */
  watchSandboxes(listener: (sandboxId: string) => void): () => void {
    this.#watchers.add(listener);
    return () => this.#watchers.delete(listener);
  }

  /** Resolves when a running guest has its present addresses and names. */
  async connect(id: string): Promise<void> {
    if (this.#ports.has(id)) await this.#lock.run(id, () => this.#connect(id));
  }

  describe = (sandbox: SandboxInfo) =>
    this.index.list(sandbox).map(({ network, member }) => ({
      ...pickFields(network, ["network_id", "name", "subnet", "internal"]),
      ...pickFields(member, ["address", "aliases", "links", "interface"]),
      gateway: findClientAddress(network),
    }));

  /** Drops the networks' packets for that time. @returns whether the hold was in force */
  hold(holdId: string, networkIds: readonly string[], ms: number): boolean {
    this.#holds.get(holdId)?.timer.cancel();
    const wasHeld = this.#holds.delete(holdId);
    if (ms > 0)
      this.#holds.set(holdId, {
        networkIds,
        timer: this.#deps.clock.after(ms, () => this.#holds.delete(holdId)),
      });
    return wasHeld;
  }

  /** The sender's node has checked the source. */
  receive = (networkId: string, packet: Uint8Array): void =>
    this.#deliver(networkId, packet, false);

  #followNode(nodeId: string): void {
    const isSilent = this.#deps.nodes.get(nodeId)?.healthy !== true;
    if (isSilent) this.#pipes.close([nodeId]);
    if (isSilent === this.#silentNodes.has(nodeId)) return;
    this.#silentNodes[isSilent ? "add" : "delete"](nodeId);
    for (const [id, { applied }] of this.#ports) if (applied?.nameServer) this.#queue.add(id);
  }

  /** The states of this node's own members need no record, and so no quorum. */
  #readState = ({ sandbox_id, created_at, node_id, stopped }: NetworkMember): MemberState => {
    const { sandboxes, nodes, nodeId } = this.#deps;
    const info = node_id === nodeId ? sandboxes.findRow(sandbox_id)?.info : undefined;
    if (info?.created_at === created_at) return isMainRunning(info) ? "running" : "stopped";
    const node = nodes.get(node_id);
    // A node with 0.3.0 does not clear the field of a member that has moved there.
    if (stopped === true && supportsMounts(node)) return "stopped";
    return node?.healthy === true ? "running" : "unknown";
  };

  /** Returns the sandboxes of this node whose name servers know the given one. */
  listNameClients = (id: string): string[] =>
    this.index
      .listById(id)
      .flatMap(({ network }) => network.members.filter(usesNameServer))
      .map(({ sandbox_id }) => sandbox_id)
      .filter((other) => other !== id && this.#ports.has(other));

  #update(id: string): void {
    for (const listener of this.#watchers) listener(id);
    const known = this.#ports.get(id);
    if (known === undefined && this.index.listById(id).length === 0) return;
    const [info] = this.#deps.sandboxes.list([id]);
    if (info === undefined) {
      this.#ports.delete(id);
      known?.link?.close();
      return;
    }
    const networks = new Map(
      this.index
        .list(info)
        .map(({ network, member }) => [toAddressNumber(member.address), network.network_id]),
    );
    if (known === undefined && networks.size === 0) return;
    if (known !== undefined && isMainRunning(known.info) !== isMainRunning(info))
      for (const other of this.listNameClients(id)) this.#queue.hurry(other);
    this.#ports.set(
      id,
      Object.assign(known ?? { waiting: [], busyUntil: { sent: 0, received: 0 } }, {
        info,
        networks,
      }),
    );
    this.#queue.hurry(id);
  }

  async #connect(id: string): Promise<void> {
    const { sandboxes, driver } = this.#deps;
    const port = this.#ports.get(id);
    if (port === undefined) return;
    if (port.waiting.length > 0 && isAsleep(port.info))
      await sandboxes.wake(id, { resumes: false });
    const [info] = sandboxes.list([id]);
    if (info === undefined || !hasProcess(info)) return void port.waiting.splice(0);
    const { hostname = id, domain_name } = sandboxes.findRow(id)?.spec?.guest ?? {};
    const ownNames = domain_name ? [`${hostname}.${domain_name}`, hostname] : [hostname];
    const wanted = toGuestNetworks(this.index.list(info), ownNames, this.#readState);
    if (wanted.addresses.length === 0 && port.applied === undefined)
      return void this.#ports.delete(id);
    if (port.link === undefined) {
      const { links } = await driver.guest(id);
      const link = await links.openNetworks(wanted, (packet) => this.#take(port, packet));
      if (this.#ports.get(id) !== port) return link.close();
      port.link = link;
      void link.closed.then(() => {
        port.link = undefined;
        // The pause keeps a guest that ends each link at once from occupying the daemon.
        if (this.#ports.has(id)) this.#queue.addAfter(RETRY.bulk.firstMs, id);
      });
      for (const packet of port.waiting.splice(0)) link.send(packet);
    } else if (!isDeepStrictEqual(wanted, port.applied)) await port.link.configure(wanted);
    port.applied = wanted;
  }

  /** The source decides the network, so a packet with another's address has none. */
  #take(port: Port, packet: Uint8Array): void {
    const networkId = port.networks.get(readAddress(packet, IP.sourceAt) ?? 0);
    if (networkId !== undefined && this.#isWithinRate(port, "sent", packet))
      this.#deliver(networkId, packet, true);
  }

  #deliver(networkId: string, packet: Uint8Array, mayForward: boolean): void {
    for (const { networkIds } of this.#holds.values()) if (networkIds.includes(networkId)) return;
    const address = readAddress(packet, IP.destinationAt) ?? 0;
    const member = this.index.findMember(networkId, address);
    if (member === undefined) return;
    const port = this.#ports.get(member.sandbox_id);
    if (port?.networks.get(address) !== networkId) {
      if (mayForward && member.node_id !== this.#deps.nodeId)
        this.#pipes.send(member.node_id, networkId, packet);
    } else if (port.link !== undefined) {
      if (port.link.backlog() < MAX_BACKLOG_BYTES && this.#isWithinRate(port, "received", packet))
        port.link.send(packet);
    } else if (port.info.status === "RUNNING" && port.waiting.length < MAX_WAITING) {
      port.waiting.push(new Uint8Array(packet));
      this.#queue.add(member.sandbox_id);
    }
  }

  #isWithinRate(
    { info, busyUntil }: Port,
    direction: keyof Port["busyUntil"],
    packet: Uint8Array,
  ): boolean {
    const bytesPerMs = (info.limits?.network_bytes_per_s ?? 0) / 1_000;
    if (bytesPerMs === 0) return true;
    const now = this.#deps.clock.monotonic();
    const until = Math.max(now, busyUntil[direction]) + packet.length / bytesPerMs;
    if (until - now > Math.max(1_000, MIN_BURST_BYTES / bytesPerMs)) return false;
    busyUntil[direction] = until;
    return true;
  }
}
