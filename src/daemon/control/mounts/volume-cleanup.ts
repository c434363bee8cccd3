/** Deletes the volumes of `CleanupPlans`, on whichever node they are. */
import { z } from "zod";
import { isAppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { AbsentDeletions } from "../ownership/copies/absent-deletions.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { CleanupPlans, PlannedVolume } from "../volumes/cleanup-plans.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";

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

interface CleanupDeps extends NodeDeps<"queues" | "random" | "transport" | "members"> {
  readonly cleanupPlans: CleanupPlans;
  readonly sandboxes: Pick<Sandboxes, "listByVolume">;
  readonly absentDeletions: Pick<AbsentDeletions, "findVolume" | "deleteVolume">;
  readonly volumeService: Pick<NodeVolumes, "find" | "delete">;
}

export class VolumeCleanup {
  readonly queue: WorkQueue;
  readonly #deps: CleanupDeps;
  readonly #client: RpcClient<typeof volumeCleanupProtocol.methods>;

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
      // A deletion's caller waits for the first attempt, which no silent node may delay.
      concurrency: Infinity,
      list: deps.cleanupPlans.listDue,
      watch: () => [deps.cleanupPlans.onDue((row) => this.queue.add(row))],
      run: (row) => deps.cleanupPlans.attempt(row, (volume) => this.#deleteUnlessNeeded(volume)),
    });
  }

  async #deleteUnlessNeeded({ key, created_at }: PlannedVolume): Promise<void> {
    const { volumeService, absentDeletions, sandboxes } = this.#deps;
    // A failed creation keeps its row until the driver has removed its guest.
    const mayBecomeFree = sandboxes.listByVolume(key).some(({ status }) => status === "STARTING");
    try {
      const found = await volumeService.find(key);
      if (created_at !== undefined && found.created_at !== created_at) return;
      const absent = absentDeletions.findVolume(`${key}@${found.node_id}`);
      if (absent !== undefined) await absentDeletions.deleteVolume(absent);
      else await this.#client.call(found.node_id, "delete", { key });
    } catch (error) {
      const isNeeded = isAppError(error, "volume_in_use") && !mayBecomeFree;
      if (!isNeeded && !isAppError(error, "volume_not_found")) throw error;
    }
  }
}
