/**
 * Gives the nodes of one kind the same base snapshots, so that the saved memory of a template or
 * sandbox travels without its base. Each node names its bases in its fact. A node fetches a base
 * instead of booting it, and replaces its own when `choosePreferredBases` prefers another.
 */
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import {
  AppError,
  KeyedLock,
  candidateOrder,
  choosePreferredBases,
  errorText,
  transferFileSchema,
  type BaseFact,
  type DriverBase,
  type DriverBases,
  type PreferredBase,
} from "../../../domain/index.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { ContentCollector } from "../content/collector.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import type { SnapshotLayers } from "./snapshot-layers.ts";

export interface SharedBaseDeps extends NodeDeps<
  "log" | "queues" | "catalog" | "content" | "transport" | "members" | "nodes"
> {
  readonly bases: DriverBases;
  readonly collector: Pick<ContentCollector, "collect">;
  readonly snapshotLayers: Pick<SnapshotLayers, "offerFiles" | "fetchFiles">;
}

/** Groups the changes of many nodes' facts. */
const SETTLE_MS = 200;
/** A node that has failed to give the base is rarely alone, and a boot takes only seconds. */
const MAX_ASKED_HOLDERS = 3;

const basesProtocol = defineProtocol({
  id: "base-snapshots",
  subject: "a request for a base snapshot",
  methods: {
    offer: {
      request: z.object({ name: z.string().max(256), digest: z.string().max(256) }),
      response: z.object({
        description: z.record(z.string(), z.number()),
        files: z.array(transferFileSchema),
      }),
      timeoutMs: 30_000,
    },
  },
});

export class SharedBases {
  readonly #deps: SharedBaseDeps;
  readonly #client: RpcClient<typeof basesProtocol.methods>;
  /** By the base's name. */
  readonly #lock = new KeyedLock();
  readonly #closing = new AbortController();
  /** Names of bases of other kinds than this node's. */
  readonly #foreign = new Set<string>();
  #own: readonly DriverBase[] = [];
  #onChange: () => void = () => undefined;

  constructor(deps: SharedBaseDeps) {
    this.#deps = deps;
    const handlers = { offer: (wanted: Pick<BaseFact, "name" | "digest">) => this.#offer(wanted) };
    serveRpc(deps.transport, basesProtocol, handlers);
    this.#client = createRpcClient(deps, basesProtocol, handlers);
    deps.bases.onMissing((name) => this.#fetchMissing(name));
  }

  /** Returns the part of this node's fact that names its bases. */
  describe = (): BaseFact[] =>
    this.#own.map(({ name, digest, isUsed }) => ({ name, digest, is_used: isUsed }));

  /** @param onChange is called when `describe` has another result */
  start(onChange: () => void): Pick<WorkQueue, "stop"> {
    const { queues, catalog, nodes, bases } = this.#deps;
    this.#onChange = onChange;
    let versions = "";
    /** Other versions make this node one of another kind. */
    const noteVersions = (): void => {
      const { guest_image_version, kernel_version, versions_extra } = nodes.get(nodes.self) ?? {};
      const now = JSON.stringify([guest_image_version, kernel_version, versions_extra]);
      if (now !== versions) own.add();
      versions = now;
    };
    const own: WorkQueue = queues.start({
      name: "own-bases",
      retry: RETRY.bulk,
      list: () => [""],
      run: async () => {
        this.#foreign.clear();
        await this.#readOwn();
        await bases.collect();
        shared.add();
      },
    });
    const shared: WorkQueue = queues.start({
      name: "shared-bases",
      settleMs: SETTLE_MS,
      retry: RETRY.transfer,
      watch: () => [
        nodes.onChange(() => shared.add()),
        catalog.subscribe(({ kind, owner }) => {
          if (kind === "node" && owner === nodes.self) noteVersions();
          if (kind === "node" || (kind === "replica" && owner === nodes.self)) shared.add();
        }),
      ],
      isDue: () => this.#listWanted().length > 0,
      run: async () => {
        for (const { name } of this.#listWanted())
          await this.#lock.run(name, () => this.#renew(name));
      },
    });
    bases.onChange(() => own.add());
    return {
      stop: async () => {
        this.#closing.abort(new AppError("daemon_draining", "the daemon is stopping"));
        await Promise.all([own.stop(), shared.stop()]);
      },
    };
  }

  /** Lists this node's bases, for a backup. */
  list = (): readonly DriverBase[] => this.#own;

  /** Puts a backup's base into service, unless the cluster's images use another base already. */
  async restore(base: Omit<Parameters<DriverBases["adopt"]>[0], "isUsed">): Promise<void> {
    await this.#lock.run(base.name, async () => {
      if (this.#choose().get(base.name)?.is_used === true) return;
      await this.#deps.bases.adopt({ ...base, isUsed: true });
      await this.#readOwn();
    });
  }

  async #readOwn(): Promise<void> {
    const before = this.describe();
    this.#own = await this.#deps.bases.list();
    if (!isDeepStrictEqual(before, this.describe())) this.#onChange();
  }

  /** This node's fact may be behind its bases. */
  #choose(own = this.describe()): Map<string, PreferredBase> {
    const { nodes } = this.#deps;
    const others = nodes.all().filter(({ node_id, healthy }) => healthy && node_id !== nodes.self);
    return choosePreferredBases([...others, { node_id: nodes.self, base_snapshots: own }]);
  }

  /** Lists the bases that replace this node's own, and those whose memory has come with a template. */
  #listWanted(): PreferredBase[] {
    return [...this.#choose().values()].filter(({ name, digest }) => {
      const own = this.#own.find((base) => base.name === name);
      if (own !== undefined) return own.digest !== digest;
      return !this.#foreign.has(name) && this.#deps.content.find(digest) !== undefined;
    });
  }

  async #renew(name: string): Promise<void> {
    // The store may still have the memory of a base that this node has just removed.
    if (!this.#own.some((base) => base.name === name)) await this.#deps.collector.collect();
    const wanted = this.#listWanted().find((base) => base.name === name);
    if (wanted !== undefined) await this.#fetch(wanted);
  }

  /** Never rejects, because the driver can boot the base. */
  async #fetchMissing(name: string): Promise<void> {
    const known = this.#own.find((base) => base.name === name)?.dir;
    const fetch = async () => {
      // Another call has fetched the base meanwhile.
      if (this.#own.some((base) => base.name === name && base.dir !== known)) return;
      const wanted = this.#choose([]).get(name);
      if (wanted !== undefined) await this.#fetch(wanted);
    };
    await this.#lock.run(name, fetch).catch((error: unknown) => {
      this.#deps.log.warn("a base snapshot could not be fetched", {
        name,
        reason: errorText(error),
      });
    });
  }

  /** @throws AppError peer_unreachable, disk_space_low, snapshot_failed */
  async #fetch({ name, digest, is_used, holders }: PreferredBase): Promise<void> {
    const { bases, snapshotLayers, log } = this.#deps;
    const { signal } = this.#closing;
    const offerer = await this.#findOffer({ name, digest }, holders);
    const { description, files: layers } = offerer.offer;
    const wanted = { id: `base-${name}`, layers, holders: [offerer.nodeId] };
    const { files, release } = await snapshotLayers.fetchFiles(wanted, signal);
    const isAdopted = await bases
      .adopt({ name, isUsed: is_used, description, files })
      .finally(release);
    if (!isAdopted) return void this.#foreign.add(name);
    log.info("a base snapshot was fetched", { name, from: offerer.nodeId });
    await this.#readOwn();
  }

  async #findOffer(wanted: Pick<BaseFact, "name" | "digest">, holders: readonly string[]) {
    const { signal } = this.#closing;
    let failure: unknown;
    // Each node has an order of its own, so that the holders share the load.
    for (const nodeId of candidateOrder(this.#deps.nodes.self, holders).slice(
      0,
      MAX_ASKED_HOLDERS,
    )) {
      try {
        return { nodeId, offer: await this.#client.call(nodeId, "offer", wanted, { signal }) };
      } catch (error) {
        signal.throwIfAborted();
        failure = error;
      }
    }
    throw failure;
  }

  /** @throws AppError artifact_source_missing, snapshot_not_found */
  async #offer({ name, digest }: Pick<BaseFact, "name" | "digest">) {
    const { nodes, snapshotLayers } = this.#deps;
    const base = this.#own.find((own) => own.name === name && own.digest === digest);
    const offered =
      base &&
      (await snapshotLayers.offerFiles({ dir: base.dir, templateId: name }, this.#closing.signal));
    if (offered !== undefined) return { description: offered.description, files: offered.layers };
    throw new AppError("artifact_source_missing", `${nodes.self} does not have the base ${name}`);
  }
}
