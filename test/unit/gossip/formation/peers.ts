/** Nodes with a cluster secret on a test network, whose membership is a variable. */
import { AppError, type Catalog, type ClusterConfig } from "../../../../src/domain/index.ts";
import type { FormationDeps } from "../../../../src/gossip/formation/ports.ts";
import { createFormation, type Formation } from "../../../../src/gossip/index.ts";
import { createWarnings } from "../../../../src/gossip/members/warnings.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";

export const addressOf = (host: string): string => `/dns/${host}/tcp/7331`;

interface Options {
  readonly nodeId?: string;
  readonly bootstrapExpect?: number;
  readonly hasLeft?: boolean;
  readonly hasRecords?: boolean;
  readonly secret?: string;
  /** The node starts as the only voter of this cluster. */
  readonly memberOf?: string;
  /** The rows of an earlier process. */
  readonly disk?: Map<string, unknown>;
}

export interface Peer {
  readonly formation: Formation;
  readonly warnings: ReturnType<typeof createWarnings>;
  readonly disk: Map<string, unknown>;
  /** The hosts that its `peers` leads to. A host without a node does not respond. */
  peers: readonly string[];
  clusterId: string | undefined;
  secret: string;
  handler?: (body: Uint8Array) => Promise<Uint8Array>;
}

export class PeerNet {
  readonly #net = new Net();
  readonly hosts = new Map<string, Peer>();
  readonly founders: string[] = [];
  /** Every request so far, as `from type to`. */
  readonly requests: string[] = [];
  /** The requests for which this returns true get lost. */
  loses: (request: string) => boolean = () => false;
  /** What a join throws. */
  joinError: AppError | undefined;
  #starts = 0;

  run(milliseconds: number): Promise<void> {
    return this.#net.line.run(milliseconds);
  }

  async start(host: string, peers: readonly string[], options: Options = {}): Promise<Peer> {
    await this.stop(host);
    const { nodeId = host, disk = new Map<string, unknown>(), secret = "" } = options;
    if (!disk.has("catalog-id")) disk.set("catalog-id", `catalog-${this.#starts}`);
    const config = () => {
      const { clusterId: cluster_id } = peer;
      return cluster_id === undefined ? undefined : ({ cluster_id, members: {} } as ClusterConfig);
    };
    const base = hostDeps(this.#net, nodeId, [nodeId], config);
    const warnings = createWarnings(base);
    const voters = () => config() && { number: 1, nodes: [nodeId], previous: [] };
    const table = {
      get: async (key: string) => disk.get(key),
      put: async (key: string, value: unknown) => void disk.set(key, value),
    };
    const formation = createFormation({
      ...base,
      random: { ...base.random, uuid: () => `id-${++this.#starts}` },
      nodeId,
      catalogId: String(disk.get("catalog-id")),
      catalog: { table: () => table } as unknown as Catalog,
      bootstrapExpect: options.bootstrapExpect ?? 3,
      hasLeft: options.hasLeft ?? false,
      cluster: {
        members: { ...base.members, voters },
        transport: base.transport,
        liveness: { isUp: () => true },
        warnings,
      },
      discovery: this.#discovery(host, () => peer),
      actions: {
        hasRecords: () => options.hasRecords ?? false,
        found: async () => {
          peer.clusterId = `of-${host}`;
          this.founders.push(host);
        },
        issueToken: async () => peer.clusterId ?? "",
        join: async (token) => {
          if (this.joinError !== undefined) throw this.joinError;
          peer.clusterId = token;
        },
        replaceMember: () => Promise.reject(new AppError("node_name_taken", "the member is up")),
      },
    });
    const peer: Peer = { formation, warnings, disk, peers, secret, clusterId: options.memberOf };
    this.hosts.set(host, peer);
    await formation.start();
    return peer;
  }

  async stop(host: string): Promise<void> {
    await this.hosts.get(host)?.formation.stop();
    this.hosts.delete(host);
  }

  #discovery(host: string, own: () => Peer): FormationDeps["discovery"] {
    return {
      resolve: async () => ({ addresses: own().peers.map(addressOf), unresolved: [] }),
      request: async (address, body) => {
        const to = address.split("/")[2] ?? "";
        const { type } = JSON.parse(Buffer.from(body).toString()) as { type: string };
        const request = `${host} ${type} ${to}`;
        this.requests.push(request);
        const other = this.hosts.get(to);
        if (other?.handler === undefined || this.loses(request)) {
          throw new AppError("peer_unreachable", "refused");
        }
        if (other.secret !== own().secret) throw new AppError("cluster_mismatch", "other secret");
        return other.handler(body);
      },
      handle: (handler) => void (own().handler = handler),
    };
  }
}
