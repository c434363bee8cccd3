/**
 * Tells the forwarder where the members of each network are, and gives this node's guests their
 * addresses and names. Neither keeps a state of connections, so they survive moves and restarts.
 */
import { isDeepStrictEqual } from "node:util";
import {
  AppError,
  type GuestNetworks,
  KeyedLock,
  type NetworkLink,
  type NetworkMember,
  type PacketForwarder,
  type RuntimeDriver,
  type SandboxInfo,
  type SwitchPort,
  findClientAddress,
  hasProcess,
  isAsleep,
  isMainRunning,
  networkKey,
  pickFields,
  toAddressNumber,
  usesNameServer,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { Sandboxes } from "../sandboxes/sandboxes.ts";
import { RETRY, WorkQueue } from "../../../system/work/work-queue.ts";
import { type MemberState, toGuestNetworks } from "./guest-networks.ts";
import { NetworkIndex } from "./network-index.ts";
import { PacketPipes } from "./packet-pipes.ts";

export interface SwitchDeps extends NodeDeps<
  "nodeId" | "clock" | "catalog" | "records" | "queues" | "hub" | "nodes" | "members" | "transport"
> {
  readonly sandboxes: Pick<Sandboxes, "list" | "wake" | "findRow">;
  readonly driver: Pick<RuntimeDriver, "guest">;
  /** Absent in the simulation, whose guests send nothing. */
  readonly forwarder?: PacketForwarder | undefined;
}

/** A member on this node. */
interface Port {
  info: SandboxInfo;
  settings?: SwitchPort;
  link?: NetworkLink;
  applied?: GuestNetworks;
  /** The forwarder keeps packets for it. */
  isAwaited?: boolean;
}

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
    deps.forwarder?.serve({
      onOutbound: (...input) => this.#pipes.send(...input),
      onWaiting: (id) => {
        const port = this.#ports.get(id);
        if (port !== undefined) port.isAwaited = true;
        this.#queue.add(id);
      },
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
    const { records, forwarder, nodeId } = this.#deps;
    const [before, network] = [this.index.get(key), records.get("network", key)];
    const ids = this.index.set(key, network);
    if (before !== undefined && before.network_id !== network?.network_id)
      forwarder?.setRoutes(before.network_id, new Map());
    if (network !== undefined && network !== before) {
      const others = network.members.filter(({ node_id }) => node_id !== nodeId);
      const routes = others.map(
        (other) => [toAddressNumber(other.address), other.node_id] as const,
      );
      forwarder?.setRoutes(network.network_id, new Map(routes));
    }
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
    await this.#deps.forwarder?.settled();
  }

  describe = (sandbox: SandboxInfo) =>
    this.index.list(sandbox).map(({ network, member }) => ({
      ...pickFields(network, ["network_id", "name", "subnet", "internal"]),
      ...pickFields(member, ["address", "aliases", "links", "interface"]),
      gateway: findClientAddress(network),
    }));

  /** Drops the networks' packets for that time. @returns whether the hold was in force */
  async hold(holdId: string, networkIds: readonly string[], ms: number): Promise<boolean> {
    const { clock, forwarder } = this.#deps;
    this.#holds.get(holdId)?.timer.cancel();
    const wasHeld = this.#holds.delete(holdId);
    if (ms > 0) {
      const timer = clock.after(ms, () => void this.hold(holdId, networkIds, 0));
      this.#holds.set(holdId, { networkIds, timer });
    }
    forwarder?.setHeld([...this.#holds.values()].flatMap((hold) => hold.networkIds));
    await forwarder?.settled();
    return wasHeld;
  }

  /** The sender's node has checked the source. */
  receive = (networkId: string, packet: Uint8Array): void =>
    this.#deps.forwarder?.receive(networkId, packet);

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
    if (stopped === true && node !== undefined) return "stopped";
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
    if (info === undefined) return this.#removePort(id);
    const networks = new Map(
      this.index
        .list(info)
        .map(({ network, member }) => [toAddressNumber(member.address), network.network_id]),
    );
    if (known === undefined && networks.size === 0) return;
    if (known !== undefined && isMainRunning(known.info) !== isMainRunning(info))
      for (const other of this.listNameClients(id)) this.#queue.hurry(other);
    const port = Object.assign<Omit<Port, "info">, Port>(known ?? {}, { info });
    this.#ports.set(id, port);
    const bytesPerS = info.limits?.network_bytes_per_s ?? 0;
    const settings = { networks, bytesPerS, isRunning: info.status === "RUNNING" };
    if (!isDeepStrictEqual(settings, port.settings)) this.#deps.forwarder?.setPort(id, settings);
    port.settings = settings;
    this.#queue.hurry(id);
  }

  async #connect(id: string): Promise<void> {
    const { sandboxes, driver, forwarder } = this.#deps;
    const port = this.#ports.get(id);
    if (port === undefined) return;
    if (port.isAwaited === true && isAsleep(port.info))
      await sandboxes.wake(id, { resumes: false });
    const [info] = sandboxes.list([id]);
    const isRunning = info !== undefined && hasProcess(info);
    // Only a new link gets the kept packets, and the forwarder reports none while its store is full.
    if (port.isAwaited === true && (!isRunning || port.link !== undefined)) {
      forwarder?.dropWaiting(id);
      port.isAwaited = false;
    }
    if (!isRunning) return;
    const { hostname = id, domain_name } = sandboxes.findRow(id)?.spec?.guest ?? {};
    const ownNames = domain_name ? [`${hostname}.${domain_name}`, hostname] : [hostname];
    const wanted = toGuestNetworks(this.index.list(info), ownNames, this.#readState);
    if (wanted.addresses.length === 0 && port.applied === undefined) return this.#removePort(id);
    if (port.link === undefined) {
      const { links } = await driver.guest(id);
      if (forwarder === undefined)
        throw new AppError("driver_unsupported", "this node has no private networks");
      const link = await links.openNetworks(wanted, await forwarder.findAddress(id));
      if (this.#ports.get(id) !== port) return link.close();
      port.link = link;
      port.isAwaited = false;
      void link.closed.then(() => {
        port.link = undefined;
        // The pause keeps a guest that ends each link at once from occupying the daemon.
        if (this.#ports.has(id)) this.#queue.addAfter(RETRY.bulk.firstMs, id);
      });
    } else if (!isDeepStrictEqual(wanted, port.applied)) await port.link.configure(wanted);
    port.applied = wanted;
  }

  #removePort(id: string): void {
    this.#ports.get(id)?.link?.close();
    this.#ports.delete(id);
    this.#deps.forwarder?.setPort(id, undefined);
  }
}
