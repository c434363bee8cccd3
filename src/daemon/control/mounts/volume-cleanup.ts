/**
 * Deletes the anonymous volumes of deleted sandboxes and failed starts, on whichever node they are.
 * A local row names them beforehand, so that neither a crash nor a silent node leaves any behind.
 */
import { z } from "zod";
import { allEnded, isAppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { CleanupPlan } from "../sandboxes/deletion-hooks.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import { RETRY, type WorkQueue } from "../../work/work-queue.ts";

const ROWS = "volume-cleanup/";

export const volumeCleanupProtocol = defineProtocol({
  id: "volume-cleanup",
  subject: "a request to delete a volume",
  methods: {
    delete: {
      request: z.object({ key: z.string().max(1_024) }),
      response: z.looseObject({}),
      timeoutMs: 60_000,
    },
  },
});

interface PlannedVolume {
  readonly key: string;
  /** Tells the volume from a later volume with its name. Absent if it does not exist yet. */
  readonly created_at?: string | undefined;
}

interface CleanupDeps extends NodeDeps<
  "catalog" | "queues" | "random" | "log" | "transport" | "members"
> {
  readonly inventory: Pick<Inventory, "findVolumes">;
  readonly volumes: Pick<Volumes, "hooks">;
  readonly volumeService: Pick<NodeVolumes, "find" | "delete">;
}

export class VolumeCleanup {
  readonly queue: WorkQueue;
  readonly #deps: CleanupDeps;
  readonly #client: RpcClient<typeof volumeCleanupProtocol.methods>;
  /** The plans that the queue runs, by the keys of their rows. */
  readonly #due = new Map<string, readonly PlannedVolume[]>();

  constructor(deps: CleanupDeps) {
    this.#deps = deps;
    const handlers = {
      async delete({ key }: { key: string }) {
        await deps.volumeService.delete(key, { requestId: deps.random.uuid(), actor: "cleanup" });
        return {};
      },
    };
    serveRpc(deps.transport, volumeCleanupProtocol, handlers);
    this.#client = createRpcClient(deps, volumeCleanupProtocol, handlers);
    this.queue = deps.queues.create({
      name: "volume-cleanup",
      retry: RETRY.bulk,
      list: () => this.#due.keys(),
      isDue: (row) => this.#due.has(row),
      run: (row) => this.#deleteAll(row, this.#due.get(row) ?? []),
    });
  }

  /** Reads the plans of the last run. Call this before any sandbox can start. */
  async load(): Promise<void> {
    for await (const [row, volumes] of this.#deps.catalog.table("setting").range({ prefix: ROWS }))
      this.#due.set(row, volumes as PlannedVolume[]);
  }

  /** @param keys qualified names */
  async plan(keys: readonly string[]): Promise<CleanupPlan> {
    const { random, inventory } = this.#deps;
    const row = ROWS + random.uuid();
    const volumes = [...new Set(keys)].map((key) => ({
      key,
      created_at: inventory.findVolumes(key)[0]?.created_at,
    }));
    await this.#write(row, volumes);
    return {
      cancel: () => this.#write(row),
      run: () =>
        this.#deleteAll(row, volumes).catch(() => {
          this.#due.set(row, volumes);
          this.queue.add(row);
        }),
    };
  }

  async #deleteAll(row: string, volumes: readonly PlannedVolume[]): Promise<void> {
    await allEnded(volumes.map((volume) => this.#deleteUnlessNeeded(volume)));
    this.#due.delete(row);
    await this.#write(row);
  }

  async #deleteUnlessNeeded({ key, created_at }: PlannedVolume): Promise<void> {
    try {
      const found = await this.#deps.volumeService.find(key);
      if (created_at !== undefined && found.created_at !== created_at) return;
      if (!(await this.#deps.volumes.hooks.deleteIfAbsent?.(`${key}@${found.node_id}`)))
        await this.#client.call(found.node_id, "delete", { key });
    } catch (error) {
      if (!isAppError(error, "volume_not_found") && !isAppError(error, "volume_in_use"))
        throw error;
    }
  }

  /** A full disk must not prevent the deletions that free it. */
  async #write(key: string, value?: readonly PlannedVolume[]): Promise<void> {
    const { catalog, log } = this.#deps;
    await catalog.merge([], { local: [{ table: "setting", key, value }] }).catch((err: unknown) => {
      log.warn("the list of volumes to delete could not be stored", { err });
    });
  }
}
