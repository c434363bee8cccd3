/**
 * Keeps outboxes where their subjects are: those of templates and snapshots as records of the
 * cluster, and those of sandboxes as rows of their node, which need no quorum.
 */
import {
  CLUSTER,
  EMPTY_OUTBOX,
  candidateOrder,
  carrierRecord,
  KeyedLock,
  outboxSchema,
  type Catalog,
  type Outbox,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";
import type { Outboxes } from "./ports.ts";

export const OUTBOX_RECORD = "outbox-";
const OUTBOX_ROW = "webhook-outbox/";
/** Time that each node gives the one before it, which may be gone. */
const TURN_MS = 1_000;

const parseOutbox = (value: unknown): Outbox =>
  value === undefined ? EMPTY_OUTBOX : (outboxSchema.safeParse(value).data ?? EMPTY_OUTBOX);

/** Lists the records of the kind `cluster` whose id has the prefix, by the rest of their id. */
export function namesAfter(catalog: Catalog, prefix: string): string[] {
  const names: string[] = [];
  for (const { id } of catalog.list("cluster", { owner: CLUSTER, after: prefix })) {
    if (!id.startsWith(prefix)) break;
    names.push(id.slice(prefix.length));
  }
  return names;
}

export const sharedOutboxes = (deps: {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly nodeId: string;
  readonly nodesUp: () => readonly string[];
}): Outboxes => ({
  isShared: true,
  subjects: () => namesAfter(deps.catalog, OUTBOX_RECORD),
  get: (subject) => parseOutbox(deps.records.get("cluster", OUTBOX_RECORD + subject)?.["outbox"]),
  async update(subject, change) {
    const written = await deps.records.update("cluster", OUTBOX_RECORD + subject, (record) => {
      const before = parseOutbox(record?.["outbox"]);
      const outbox = change(before);
      if (outbox === null) return record === undefined ? undefined : null;
      return outbox === before ? undefined : carrierRecord({ outbox });
    });
    return parseOutbox(written?.["outbox"]);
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
    held.set(key.slice(OUTBOX_ROW.length), parseOutbox(row));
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
