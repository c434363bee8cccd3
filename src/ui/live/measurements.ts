/** Measures what sandboxes use. A slow guest delays no page, and all open pages share a reading. */
import { LRUCache } from "lru-cache";
import {
  type Clock,
  type SandboxInfo,
  type SandboxStats,
  hasProcess,
  withTimeLimit,
} from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";

/** A guest is given 3 s to report its own use. */
const TIMEOUT_MS = 5_000;
/** A page waits this long for the readings. Later readings appear in the next update. */
const WAIT_MS = 100;
const READINGS = { max: 2_000, ttl: 4_000, allowStale: true, noDeleteOnStaleGet: true };

/** Returns the readings by id. The visitor must be allowed to see the sandboxes. */
export type Measure = (
  visitor: Visitor,
  boxes: readonly SandboxInfo[],
) => Promise<ReadonlyMap<string, SandboxStats>>;

async function read(
  visitor: Visitor,
  { sandbox_id: id, node_id }: SandboxInfo,
): Promise<SandboxStats> {
  if (node_id === visitor.services.nodeId) return visitor.services.sandboxes.stats(id);
  const request = { route: "GET /v1/sandboxes/{id}/stats", params: { id } } as const;
  return visitor.call(request, { signal: AbortSignal.timeout(TIMEOUT_MS) });
}

export function createMeasure(clock: Clock): Measure {
  const readings = new LRUCache<string, SandboxStats, () => Promise<SandboxStats>>({
    ...READINGS,
    fetchMethod: (_id, _stale, { context }) => context(),
  });
  return async (visitor, boxes) => {
    const running = boxes.filter((box) => hasProcess(box) && box.unreachable !== true);
    const fetched = running.map((box) =>
      readings.fetch(box.sandbox_id, { context: () => read(visitor, box), allowStale: false }),
    );
    await withTimeLimit(Promise.allSettled(fetched), { clock, ms: WAIT_MS });
    return new Map(
      running.flatMap(({ sandbox_id: id }) => {
        const reading = readings.peek(id);
        return reading === undefined ? [] : [[id, reading] as const];
      }),
    );
  };
}
