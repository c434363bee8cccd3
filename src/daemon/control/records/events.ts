/**
 * Numbers all changes since the start of the daemon, and keeps each project's latest for readers
 * that reconnect. An id is `<boot>.<sequence>`. After a restart the old ids are unknown, and the
 * reader loads the whole state again.
 */
import { LIMITS, FairShares, timestampNow } from "../../../domain/index.ts";
import type { Catalog, ChangeEvent, Clock, EventService, Random } from "../../../domain/index.ts";
import type { FindAudience } from "./event-owners.ts";

/** The share of the events that all projects see. No project can have this name. */
const SHARED = "*";

export interface EventHub extends EventService {
  /** @param nodeId the node of a sandbox that is not on this one */
  publish(
    type: ChangeEvent["type"],
    subject: string,
    data: Record<string, unknown>,
    nodeId?: string,
  ): void;
}

export function createEventHub(
  clock: Clock,
  random: Random,
  findAudience?: FindAudience,
): EventHub {
  const boot = random.uuid().slice(0, 8);
  const kept = new FairShares<number, ChangeEvent>(LIMITS.eventsKept);
  /** Sequence of the newest event that is no longer kept, by share. */
  const dropped = new Map<string | undefined, number>();
  const listeners = new Set<(event: ChangeEvent) => void>();
  let sequence = 0;
  return {
    publish(type, subject, data, nodeId) {
      const at = timestampNow(clock);
      const event: ChangeEvent = { id: `${boot}.${++sequence}`, at, type, subject, data };
      if (nodeId !== undefined) event.node_id = nodeId;
      Object.assign(event, findAudience?.(event));
      const share = event.shared === true ? SHARED : event.project;
      for (const { project, key } of kept.set(share, sequence, event)) dropped.set(project, key);
      for (const listener of listeners) listener(event);
    },
    subscribe(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    since(id, project) {
      const [ofBoot, text] = id.split(".");
      const last = Number(text);
      if (ofBoot !== boot || !Number.isInteger(last) || last > sequence) return undefined;
      const visible = project === undefined ? [...dropped.keys()] : [project, SHARED];
      if (last < 0 || visible.some((share) => (dropped.get(share) ?? 0) > last)) return undefined;
      return [...kept.entries()].filter(({ key }) => key > last).map(({ value }) => value);
    },
    lastId: () => `${boot}.${sequence}`,
  };
}

/** Kinds that are too frequent or useless for readers. The cluster has an event of its own. */
const UNPUBLISHED_KINDS: ReadonlySet<string> = new Set([
  "holding",
  "refs",
  "session",
  "leader",
  "cluster",
]);

/**
 * Publishes changes of replicated entries as events. The subject of a replica's event is its
 * template.
 */
export function publishEntries(catalog: Catalog, hub: EventHub): () => void {
  return catalog.subscribe((entry) => {
    if (UNPUBLISHED_KINDS.has(entry.kind)) return;
    const data = (entry.value ?? { deleted: true }) as Record<string, unknown>;
    hub.publish(
      entry.kind as ChangeEvent["type"],
      entry.id,
      entry.kind === "job" ? withoutRequest(data) : data,
    );
  });
}

const withoutRequest = ({ request, trace, ...rest }: Record<string, unknown>) => rest;
