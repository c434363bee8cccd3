/**
 * Decides what the guests of this node reach, and follows the addresses that they must not reach.
 */
import { lookup } from "node:dns/promises";
import { existsSync } from "node:fs";
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  CLUSTER,
  CONFIG_ID,
  type Catalog,
  type Clock,
  type GuestNetworkMode,
  type NodeNetwork,
  type NodeNetworkSource,
  DEFAULT_GUEST_SUBNET,
  withTimeLimit,
} from "../../domain/index.ts";
import { makeFolders, replaceFile } from "../../system/durable.ts";
import type { WorkQueues } from "../../system/work/work-queues.ts";
import { listAttachedNetworks } from "./attached-networks.ts";
import type { Config } from "./config.ts";
import { cannotCreate } from "./create-data-folder.ts";
import { toGuestProxies } from "../../system/outgoing/proxies.ts";

/** Marks a data folder in which `guest_network = "auto"` means `internet`. */
const MARKER = "guest-network-internet";
const MARKER_TEXT = 'While this file exists, guest_network = "auto" means "internet".\n';
/** A folder that was in use has at least one of these, even if its catalog is lost. */
const USED_FOLDER = ["catalog", "daemon.json"];

const INTERFACES_MS = 5_000;
const NAMES_MS = 60_000;
/** The start waits this long for the addresses of members that are known by name. */
const FIRST_LOOKUP_MS = 1_000;

/** Call this before anything else is created in the data folder. */
export async function markNewDataFolder(dataDir: string): Promise<void> {
  if (USED_FOLDER.some((name) => existsSync(join(dataDir, name)))) return;
  const path = join(dataDir, MARKER);
  try {
    await makeFolders(dataDir, 0o750);
    await replaceFile(path, MARKER_TEXT, { mode: 0o600, flush: "file" });
  } catch (cause) {
    throw cannotCreate(dataDir, path, cause);
  }
}

/**
 * In a folder without the marker, and with the exec driver, which cannot enforce `internet`, `auto`
 * cuts guests off while the API needs no token: they would reach it on the host's loopback.
 */
export function guestNetworkMode(config: Config): GuestNetworkMode {
  if (config.guest_network !== "auto") return config.guest_network;
  if (config.driver !== "exec" && existsSync(join(config.data_dir, MARKER))) return "internet";
  return config.api_token_file === "" ? "isolated" : "open";
}

export const isolatesGuests = (config: Config): boolean => guestNetworkMode(config) === "isolated";

/** Lists the addresses and names under which members, this node included, are reached. */
function listMemberHosts(catalog: Pick<Catalog, "get" | "list">, config: Config): string[] {
  const nodes = [...catalog.list("node")].flatMap(({ value }) => value ?? []);
  const members = Object.values(catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value?.members ?? {});
  const multiaddrs = [
    ...config.p2p_announce,
    ...members.flatMap(({ addresses }) => addresses),
    ...nodes.flatMap((node) => node.p2p_addresses ?? []),
  ];
  return [
    ...multiaddrs.map((multiaddr) => multiaddr.split("/")[2] ?? ""),
    ...nodes.map((node) => node.node_ip),
  ];
}

export interface NodeNetworkDeps {
  readonly config: Config;
  readonly catalog: Pick<Catalog, "get" | "list" | "subscribe">;
  readonly clock: Clock;
  readonly queues: WorkQueues;
}

export class NodeNetworkWatcher implements NodeNetworkSource {
  readonly #deps: NodeNetworkDeps;
  readonly #listeners: (() => void)[] = [];
  /** The last known addresses of each member's name. A failed lookup keeps them. */
  readonly #names = new Map<string, { addresses: readonly string[]; due: number }>();
  #network: NodeNetwork;
  #interfaces: readonly string[] = [];
  #attached: readonly string[] = [];
  #stopRefreshes: (() => Promise<void>) | undefined;
  #unsubscribe: (() => void) | undefined;

  constructor(deps: NodeNetworkDeps) {
    this.#deps = deps;
    const {
      guest_network_allow: allow,
      guest_network_deny: deny,
      guest_subnet: subnet,
    } = deps.config;
    this.#network = {
      mode: guestNetworkMode(deps.config),
      allow,
      deny,
      hosts: [],
      ...(subnet !== DEFAULT_GUEST_SUBNET && { subnet }),
      ...toGuestProxies(deps.config, process.env),
    };
  }

  current = (): NodeNetwork => this.#network;
  onChange = (listener: () => void): void => void this.#listeners.push(listener);

  async start(): Promise<void> {
    const { catalog, clock, queues } = this.#deps;
    if (this.#network.mode !== "internet") return;
    this.#unsubscribe = catalog.subscribe(({ kind, id }) => {
      if (kind === "cluster" && id === CONFIG_ID) void this.#refresh();
    });
    // A slow lookup must not delay the next reading of the interfaces.
    this.#stopRefreshes = queues.every("host-addresses", INTERFACES_MS, () => void this.#refresh());
    await withTimeLimit(this.#refresh(), { clock, ms: FIRST_LOOKUP_MS });
  }

  stop(): void {
    void this.#stopRefreshes?.();
    this.#unsubscribe?.();
  }

  async #refresh(): Promise<void> {
    const now = this.#deps.clock.monotonic();
    // One at a time, because lookups share their threads with all work on files.
    const due = this.#update().filter((name) => (this.#names.get(name)?.due ?? now) <= now);
    const store = (name: string, addresses = this.#names.get(name)?.addresses ?? []) =>
      this.#names.set(name, { addresses, due: now + NAMES_MS });
    for (const name of due) store(name);
    for (const name of due) {
      const found = await lookup(name, { all: true }).catch(() => undefined);
      store(
        name,
        found?.map(({ address }) => address),
      );
      this.#update();
    }
  }

  #readInterfaces(): void {
    try {
      const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
      this.#interfaces = all.map(({ address }) => address);
      this.#attached = listAttachedNetworks();
    } catch {
      // No descriptor is free. The last addresses hold until the next attempt.
    }
  }

  /** @returns the members' names */
  #update(): string[] {
    const members = [...new Set(listMemberHosts(this.#deps.catalog, this.#deps.config))];
    const names = members.filter((member) => member !== "" && isIP(member) === 0);
    this.#readInterfaces();
    const all = [
      ...this.#interfaces,
      ...members.filter((member) => isIP(member) !== 0),
      ...names.flatMap((name) => this.#names.get(name)?.addresses ?? []),
    ];
    const hosts = [...new Set(all)].sort();
    const network = { ...this.#network, hosts, attached: this.#attached };
    if (!isDeepStrictEqual(network, this.#network)) {
      this.#network = network;
      for (const listener of this.#listeners) listener();
    }
    return names;
  }
}
