/** Swarm nodes on an in-memory network, with real stores and real bytes on the disk. */
import { randomBytes, randomUUID } from "node:crypto";
import { join } from "node:path";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import {
  AppError,
  withTimeLimit,
  type ArtifactRecord,
  type Catalog,
  type Clock,
  type Entry,
  type Holding,
} from "../../src/domain/index.ts";
import type { Liveness, Members, Transport } from "../../src/gossip/ports/ports.ts";
import { createSwarm, type RunningSwarm, type SwarmDeps } from "../../src/gossip/swarm/swarm.ts";
import { openArtifactStore, type PackStore } from "../../src/storage/index.ts";
import { createManifest, recordedLog, createSidecar, writeSparse } from "./storage.ts";
import { realClock } from "./real-clock.ts";

type Handler = (from: string, body: Uint8Array) => Promise<Uint8Array>;

/** Changes a node's response, or drops it by returning undefined. */
export type Tamper = (from: string, to: string, response: Uint8Array) => Uint8Array | undefined;

export interface SwarmNode {
  readonly id: string;
  readonly swarm: RunningSwarm;
  readonly store: Awaited<ReturnType<typeof openArtifactStore>>;
  readonly log: ReturnType<typeof recordedLog>;
  sentBytes: number;
  /** Disconnects the node and stops its work. */
  kill(): Promise<void>;
}

export class SwarmNet {
  readonly root: string;
  readonly clock: Clock;
  /** Artifact id → node → its holding. All nodes share it, as if gossip took no time. */
  readonly holdings = new Map<string, Map<string, Holding>>();
  readonly nodes = new Map<string, SwarmNode>();
  readonly #handlers = new Map<string, Map<string, Handler>>();
  readonly removed = new Set<string>();
  readonly #listeners = new Set<() => void>();
  tamper: Tamper = (_from, _to, response) => response;
  /** False: a request whose response never comes waits forever. */
  timeouts = true;

  constructor(root: string, clock = realClock) {
    this.root = root;
    this.clock = clock;
  }

  async open(
    id: string,
    options: Partial<
      Pick<SwarmDeps, "uploadLimitBps" | "compress" | "dataChannels" | "chunks" | "bucket">
    > & { readonly packs?: PackStore } = {},
  ): Promise<SwarmNode> {
    const log = recordedLog();
    const dir = join(this.root, id);
    const store = await openArtifactStore({
      dir: join(dir, "artifacts"),
      workDir: join(dir, "work"),
      log,
      readManifest,
      packs: options.packs,
    });
    const swarm = createSwarm({
      transport: this.#transport(id),
      members: this.#members(id),
      catalog: this.catalog(),
      clock: this.clock,
      random: { bytes: (length) => randomBytes(length), uuid: () => randomUUID() },
      log,
      liveness: this.#liveness(),
      store,
      uploadLimitBps: 0,
      publishHolding: async (artifactId, holding) => this.hold(id, artifactId, holding),
      ...options,
    });
    const kill = async () => {
      this.#handlers.delete(id);
      await swarm.stop();
      this.nodes.delete(id);
    };
    const node: SwarmNode = { id, swarm, store, log, sentBytes: 0, kill };
    this.nodes.set(id, node);
    swarm.start();
    return node;
  }

  hold(id: string, artifactId: string, holding: Holding | undefined): void {
    const known = this.holdings.get(artifactId) ?? new Map<string, Holding>();
    this.holdings.set(artifactId, known);
    if (holding === undefined) known.delete(id);
    else known.set(id, holding);
  }

  /** Puts an artifact into a node's store and announces it. */
  async seed(node: SwarmNode, artifactId: string, bytes: Uint8Array): Promise<ArtifactRecord> {
    const manifest = createManifest(bytes);
    const path = node.store.scratchPath(`${artifactId}-build`);
    await writeSparse(path, bytes);
    const sidecar = createSidecar(artifactId, manifest);
    await node.store.publish(path, manifest, sidecar);
    const { digest, ext4_size_bytes: size_bytes } = sidecar.artifact;
    this.hold(node.id, artifactId, { artifact_id: artifactId, digest, size_bytes, complete: true });
    return sidecar.artifact;
  }

  /** Ends the node's membership. */
  remove(id: string): void {
    this.removed.add(id);
    for (const listener of this.#listeners) listener();
  }

  /** Sends a request in the name of `from`, whatever its swarm would send. */
  request(from: string, to: string, body: Uint8Array): Promise<Uint8Array> {
    return this.#deliver(from, to, "swarm", body, new AbortController().signal);
  }

  async close(): Promise<void> {
    for (const node of [...this.nodes.values()]) await node.kill();
  }

  #transport(id: string): Transport {
    const transport: Pick<
      Transport,
      "peerId" | "request" | "handle" | "onConnection" | "addresses"
    > = {
      peerId: `peer-${id}`,
      addresses: () => ["/ip4/127.0.0.1/tcp/1"],
      onConnection: () => () => undefined,
      handle: (protocol, handler) => {
        const known = this.#handlers.get(id) ?? new Map<string, Handler>();
        this.#handlers.set(id, known.set(protocol, handler));
      },
      request: async (to, protocol, body, { timeoutMs, signal }) => {
        const target = to.slice("peer-".length);
        const deliver = (ended: AbortSignal) => this.#deliver(id, target, protocol, body, ended);
        const toError = () => new DOMException("the time is over", "TimeoutError");
        const response = await (this.timeouts
          ? withTimeLimit(deliver, { clock: realClock, ms: timeoutMs, signal, toError })
          : deliver(signal ?? new AbortController().signal));
        const node = this.nodes.get(target);
        if (node !== undefined) node.sentBytes += response.length;
        return response;
      },
    };
    return transport as Transport;
  }

  async #deliver(
    from: string,
    to: string,
    protocol: string,
    body: Uint8Array,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const unreachable = (cause?: unknown) =>
      new AppError("peer_unreachable", `${to} does not respond`, { cause });
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(unreachable(signal.reason)), { once: true });
      setImmediate(() => {
        const handler = this.#handlers.get(to)?.get(protocol);
        if (handler === undefined || !this.#handlers.has(from)) return reject(unreachable());
        handler(`peer-${from}`, body).then((response) => {
          if (!this.#handlers.has(to)) return reject(unreachable());
          const tampered = this.tamper(to, from, response);
          if (tampered !== undefined) resolve(tampered);
        }, reject);
      });
    });
  }

  /** Knows at once which nodes are up, as if failure detection took no time. */
  #liveness(): Liveness {
    const liveness: Pick<Liveness, "onChange" | "isUp" | "isLinkBroken"> = {
      onChange: () => () => undefined,
      isLinkBroken: () => false,
      isUp: (nodeId) => this.nodes.has(nodeId),
    };
    return liveness as Liveness;
  }

  #members(self: string): Members {
    const members: Pick<Members, "self" | "findPeer" | "findNode" | "others" | "onChange"> = {
      self,
      findPeer: (nodeId) => `peer-${nodeId}`,
      findNode: (peer) => peer.slice("peer-".length),
      others: () => [...this.nodes.keys()].filter((id) => id !== self && !this.removed.has(id)),
      onChange: (listener) => {
        this.#listeners.add(listener);
        return () => this.#listeners.delete(listener);
      },
    };
    return members as Members;
  }

  catalog(): Catalog {
    const list = (kind: string, options: { id?: string } = {}) => {
      const entries: Entry<"holding">[] = [];
      if (kind !== "holding") return entries;
      for (const [id, owners] of this.holdings) {
        if (options.id !== undefined && options.id !== id) continue;
        for (const [owner, value] of owners) {
          entries.push({ owner, kind: "holding", id, version: 1, value });
        }
      }
      return entries;
    };
    return { list } as unknown as Catalog;
  }
}
