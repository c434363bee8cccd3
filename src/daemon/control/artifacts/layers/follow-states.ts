/**
 * Gives the holders of an image the states of its layers. The node that has converted the image may
 * drop its copy or be lost, and the next image with these layers would download them again.
 */
import { LAYER_KEY, type LayerStateStore } from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { LayerExchange } from "./layer-exchange.ts";

export interface FollowDeps extends NodeDeps<
  "nodeId" | "queues" | "catalog" | "records" | "store"
> {
  readonly states: LayerStateStore;
  readonly exchange: Pick<LayerExchange, "find" | "fetch">;
}

export function startFollowingStates(deps: FollowDeps): WorkQueue {
  const { nodeId: self, catalog, records, store, states, exchange } = deps;

  async function follow(keys: readonly string[], signal: AbortSignal): Promise<void> {
    for (const [layer, key] of keys.entries()) {
      if ((await states.read(key)) !== undefined) continue;
      const rest = keys.slice(layer);
      for (const { nodeId, count } of await exchange.find(rest, "", signal)) {
        if (count > 0 && nodeId !== self) await exchange.fetch(nodeId, rest, { signal });
      }
      if ((await states.read(key)) === undefined) return;
    }
  }

  const queue: WorkQueue = deps.queues.start({
    name: "layer-states",
    concurrency: 2,
    watch: () => [
      catalog.subscribe(({ kind, owner, id }) => {
        if (kind === "holding" && owner === self) queue.add(id);
      }),
    ],
    isDue: (id) => store.find(id)?.isPacked === true,
    async run(id, signal) {
      // The last part is the image's own, and has no state.
      const parts = records.get("artifact", id)?.parts?.slice(0, -1) ?? [];
      const keys = parts.map(({ key }) => key).filter((key) => LAYER_KEY.test(key));
      const use = states.use(keys);
      await follow(keys, signal).finally(() => use.end(true));
    },
  });
  return queue;
}
