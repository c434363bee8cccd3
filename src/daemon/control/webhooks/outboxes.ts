/**
 * Keeps outboxes where their subjects are: those of templates and snapshots as records of the
 * cluster, and those of sandboxes as rows of their node, which need no quorum.
 */
import {
  EMPTY_OUTBOX,
  candidateOrder,
  KeyedLock,
  outboxSchema,
  listCarriedIds,
  type Catalog,
  type Outbox,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Outboxes } from "./ports.ts";

const OUTBOX_ROW = "webhook-outbox/";
/** Time that each node gives the one before it, which may be gone. */
const TURN_MS = 1_000;

export const sharedOutboxes = (
  deps: NodeDeps<"nodeId" | "catalog" | "records"> & {
    readonly nodesUp: () => readonly string[];
  },
): Outboxes => ({
  isShared: true,
  subjects: () => listCarriedIds(deps.catalog, "outbox"),
  get: (subject) => deps.records.get("outbox", subject) ?? EMPTY_OUTBOX,
  async update(subject, change) {
    const written = await deps.records.update("outbox", subject, (before = EMPTY_OUTBOX) => {
      const outbox = change(before);
      return outbox === before ? undefined : outbox;
    });
    return written ?? EMPTY_OUTBOX;
  },
  turnMs(work, round = 0) {
    const order = candidateOrder(work, new Set([...deps.nodesUp(), deps.nodeId]));
    return ((order.indexOf(deps.nodeId) + round) % order.length) * TURN_MS;
  },
});

export async function openLocalOutboxes(
  catalog: Catalog,
  onChange: (subject: string) => void,
): Promise<Outboxes> {
  const table = catalog.table("setting");
  const held = new Map<string, Outbox>();
  for await (const [key, row] of table.range({ prefix: OUTBOX_ROW })) {
    held.set(key.slice(OUTBOX_ROW.length), outboxSchema.safeParse(row).data ?? EMPTY_OUTBOX);
  }
  const inOrder = new KeyedLock();
  const get = (subject: string) => held.get(subject) ?? EMPTY_OUTBOX;
  return {
    isShared: false,
    subjects: () => [...held.keys()],
    get,
    update: (subject, change) =>
      inOrder.run(subject, async () => {
        const next = change(get(subject));
        if (next === get(subject)) return next;
        if (next === null || (next.state === undefined && next.events.length === 0)) {
          await table.delete(OUTBOX_ROW + subject);
          held.delete(subject);
        } else {
          await table.put(OUTBOX_ROW + subject, next);
          held.set(subject, next);
        }
        onChange(subject);
        return get(subject);
      }),
    turnMs: () => 0,
  };
}
