/** Messages between nodes about their disks. */
import { z } from "zod";
import {
  dataFolderSchema,
  nodeTemplateDiskSchema,
  storageSchema,
  reclaimableSpaceSchema,
  type DataFolderUse,
  type NodeStorage,
  type NodeTemplateDisk,
  type ReclaimableSpace,
} from "../../../domain/index.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient, type RpcDeps } from "../rpc/rpc.ts";
import { PRUNE_METHODS, type NodePruner } from "./prune-methods.ts";

/** Removing gigabytes takes time. */
const SWEEP_TIMEOUT_MS = 60_000;
/** A node with 10,000 sandboxes may have to read the inodes of all their files from its disk. */
const WALK_TIMEOUT_MS = 20_000;

const id = z.string().min(1).max(256);
export const storageProtocol = defineProtocol({
  id: "storage",
  subject: "a question about storage",
  methods: {
    measure: {
      /** With `needed_bytes`, the node first frees space. */
      request: z.object({ needed_bytes: z.number().nonnegative().optional() }),
      response: z.looseObject({ storage: storageSchema }),
    },
    data_folder: {
      request: z.object({ force: z.boolean() }),
      response: z.looseObject({ data_folder: dataFolderSchema.optional() }),
      timeoutMs: WALK_TIMEOUT_MS,
    },
    template_disk: {
      request: z.object({ template_id: id, with_freed: z.boolean() }),
      response: z.looseObject({ disk: nodeTemplateDiskSchema.optional() }),
    },
    holds: {
      request: z.object({ artifact_id: id, digest: id }),
      response: z.looseObject({ holds: z.boolean() }),
    },
    packages: {
      request: z.object({ digest: id }),
      response: z.looseObject({ packages: z.base64().optional() }),
    },
    waste: {
      request: z.object({
        sweep: z.boolean(),
        /** Name of the file to remove. */
        remove: z.string().max(1_024).optional(),
      }),
      response: reclaimableSpaceSchema,
    },
    make_room: { request: z.object({}), response: z.looseObject({ was_full: z.boolean() }) },
    return_room: { request: z.object({}), response: z.looseObject({}) },
    ...PRUNE_METHODS,
  },
});

/** The operations on this node's disk that other members may request. */
export interface LocalDisk {
  measure(): Promise<NodeStorage>;
  /** First frees space, if the node would refuse a snapshot of that size. */
  measureForWrite(bytes: number): Promise<NodeStorage>;
  /** Undefined while the node starts. @param force reuses no earlier measurement */
  measureDataFolder(force: boolean): Promise<DataFolderUse | undefined>;
  /** Undefined while the node starts. */
  measureTemplate(templateId: string, withFreed: boolean): Promise<NodeTemplateDisk | undefined>;
  /** Reports whether this node has the whole artifact and knows of no damage. */
  holds(artifactId: string, digest: string): boolean;
  /** The encoded list of an artifact's packages, if this node has one. */
  packages(digest: string): Promise<Uint8Array | undefined>;
  /**
   * Lists unneeded files. `sweep` removes the orphans that are due; `remove` removes one by name,
   * even if there is a reason to keep it.
   */
  reclaimable(sweep: boolean, remove?: string): Promise<ReclaimableSpace>;
  /** Lets a full disk take the writes of a deletion. @returns whether the disk was full */
  makeRoom(): Promise<boolean>;
  /** Sets that room aside again, before another program takes it. */
  returnRoom(): Promise<void>;
  /** @throws AppError catalog_unavailable while the node starts */
  getPruner(): NodePruner;
}

/** Asks other members about their artifacts. */
export interface HolderRpc {
  /** @throws AppError peer_unreachable, wire_invalid */
  holds(nodeId: string, artifactId: string, digest: string): Promise<boolean>;
  /** @throws AppError peer_unreachable, wire_invalid */
  packages(nodeId: string, digest: string): Promise<Uint8Array | undefined>;
}

/** Calls any member, including this node. */
export interface DiskRpc {
  /** @throws AppError peer_unreachable, wire_invalid */
  measure(nodeId: string): Promise<NodeStorage>;
  /** @throws AppError peer_unreachable, wire_invalid */
  measureDataFolder(nodeId: string, force: boolean): Promise<DataFolderUse | undefined>;
  /** @throws AppError peer_unreachable, wire_invalid */
  measureTemplate(
    nodeId: string,
    templateId: string,
    withFreed: boolean,
  ): Promise<NodeTemplateDisk | undefined>;
  /** @throws AppError peer_unreachable, wire_invalid */
  reclaimable(nodeId: string, sweep: boolean, remove?: string): Promise<ReclaimableSpace>;
  /** @throws AppError peer_unreachable, wire_invalid */
  makeRoom(nodeId: string, options?: { timeoutMs: number }): Promise<boolean>;
  /** @throws AppError peer_unreachable, wire_invalid */
  returnRoom(nodeId: string): Promise<void>;
  readonly pruning: RpcClient<typeof PRUNE_METHODS>;
}

export function createHolderRpc(deps: RpcDeps): HolderRpc {
  const client = createRpcClient(deps, storageProtocol);
  return {
    async holds(nodeId, artifact_id, digest) {
      return (await client.call(nodeId, "holds", { artifact_id, digest })).holds;
    },
    async packages(nodeId, digest) {
      const { packages } = await client.call(nodeId, "packages", { digest });
      return packages === undefined ? undefined : Buffer.from(packages, "base64");
    },
  };
}

/** Asks any member, including this node, to free space. */
export interface SpaceRpc {
  /** @throws AppError peer_unreachable, wire_invalid */
  measureForWrite(nodeId: string, bytes: number): Promise<NodeStorage>;
}

export function createSpaceRpc(deps: RpcDeps, own: Pick<LocalDisk, "measureForWrite">): SpaceRpc {
  const client = createRpcClient(deps, storageProtocol);
  return {
    async measureForWrite(nodeId, needed_bytes) {
      if (nodeId === deps.members.self) return own.measureForWrite(needed_bytes);
      const options = { timeoutMs: SWEEP_TIMEOUT_MS };
      return (await client.call(nodeId, "measure", { needed_bytes }, options)).storage;
    },
  };
}

/** Also serves the whole protocol. */
export function createDiskRpc(deps: RpcDeps & { readonly own: LocalDisk }): DiskRpc {
  const { transport, members, own } = deps;
  const pruner: NodePruner = {
    cached_steps: (request) => own.getPruner().cached_steps(request),
    prepare_prune: (request) => own.getPruner().prepare_prune(request),
    prune: (request) => own.getPruner().prune(request),
  };
  serveRpc(transport, storageProtocol, {
    ...pruner,
    return_room: () => own.returnRoom().then(() => ({})),
    make_room: async () => ({ was_full: await own.makeRoom() }),
    measure: async ({ needed_bytes: bytes }) => ({
      storage: await (bytes === undefined ? own.measure() : own.measureForWrite(bytes)),
    }),
    data_folder: async ({ force }) => ({ data_folder: await own.measureDataFolder(force) }),
    template_disk: async ({ template_id, with_freed }) => ({
      disk: await own.measureTemplate(template_id, with_freed),
    }),
    holds: ({ artifact_id, digest }) => ({ holds: own.holds(artifact_id, digest) }),
    async packages({ digest }) {
      const packages = await own.packages(digest);
      return packages === undefined ? {} : { packages: Buffer.from(packages).toString("base64") };
    },
    waste: ({ sweep, remove }) => own.reclaimable(sweep, remove),
  });

  const client = createRpcClient(deps, storageProtocol);
  return {
    pruning: createRpcClient(deps, { ...storageProtocol, methods: PRUNE_METHODS }, pruner),
    async makeRoom(nodeId, options) {
      if (nodeId === members.self) return own.makeRoom();
      return (await client.call(nodeId, "make_room", {}, options)).was_full;
    },
    async returnRoom(nodeId) {
      await (nodeId === members.self ? own.returnRoom() : client.call(nodeId, "return_room", {}));
    },
    async measure(nodeId) {
      if (nodeId === members.self) return own.measure();
      return (await client.call(nodeId, "measure", {})).storage;
    },
    async measureDataFolder(nodeId, force) {
      if (nodeId === members.self) return own.measureDataFolder(force);
      return (await client.call(nodeId, "data_folder", { force })).data_folder;
    },
    async measureTemplate(nodeId, template_id, with_freed) {
      if (nodeId === members.self) return own.measureTemplate(template_id, with_freed);
      return (await client.call(nodeId, "template_disk", { template_id, with_freed })).disk;
    },
    reclaimable(nodeId, sweep, remove) {
      if (nodeId === members.self) return own.reclaimable(sweep, remove);
      const options = sweep || remove !== undefined ? { timeoutMs: SWEEP_TIMEOUT_MS } : {};
      return client.call(nodeId, "waste", { sweep, remove }, options);
    },
  };
}
