/**
 * Writes replicated state. A record's version comes from a quorum of the voters, a fact's version
 * from this node's own counter.
 */
import {
  ACTIVE_JOBS,
  type JobRecord,
  CLUSTER,
  KeyedLock,
  changeCarrier,
  getCarried,
  isCarriedKind,
  listCarriedIds,
  parseCarrier,
  toCarrierId,
  AppError,
  KIND_LEVELS,
  type TemplateRecord,
  type Catalog,
  type Clock,
  type Entry,
  type EntryKind,
  type FactKind,
  type FactValues,
  type LocalWrite,
  type LogicalKind,
  type LogicalValues,
  type NodeFact,
  type ReplicaStatus,
} from "../../../domain/index.ts";
import { fenced, type Leadership, type Registers } from "../../../gossip/index.ts";

/** Results of the change function of `Records.update`. */
export const DELETE = null;
export const UNCHANGED = undefined;

/** Returns each node's published replica of the template or snapshot. */
export const listReplicas = (catalog: Catalog, templateId: string): ReplicaStatus[] =>
  [...catalog.list("replica", { id: templateId })].flatMap(({ value }) => value ?? []);

interface UpdateOptions {
  readonly isNew?: boolean;
  readonly everywhere?: boolean;
}

export interface Records {
  get<K extends LogicalKind>(kind: K, id: string): LogicalValues[K] | undefined;
  /** Reads the whole kind. Code that runs for a change or a request uses `index`. */
  list<K extends LogicalKind>(kind: K): IterableIterator<LogicalValues[K]>;
  readonly index: Catalog["index"];
  /**
   * Reads one record from a quorum. Unlike `get`, which reads from this node's catalog, it sees
   * every change that was acknowledged before the call, on any node.
   * @throws AppError like `update`
   */
  read<K extends LogicalKind>(kind: K, id: string): Promise<LogicalValues[K] | undefined>;
  /**
   * Reads, changes and durably writes one record. The change function returns the new value,
   * `DELETE` or `UNCHANGED`. It may be called several times, and its errors are thrown here.
   * @param options.isNew the caller has just created the random id, so nobody else knows it
   * @param options.everywhere also a record that stays as it is overrules earlier changes that
   * ended with no_quorum. Costs as much as a write.
   * @throws AppError no_quorum, catalog_degraded, catalog_unavailable; with a leadership also
   * fenced, leadership_lost
   */
  update<K extends LogicalKind>(
    kind: K,
    id: string,
    change: (current: LogicalValues[K] | undefined) => LogicalValues[K] | null | undefined,
    options?: UpdateOptions,
  ): Promise<LogicalValues[K] | undefined>;
}

interface PutOptions {
  readonly sync?: boolean;
  readonly local?: readonly LocalWrite[];
  /** Values that the fact has had since its last write. Listeners get them, but the disk does not. */
  readonly earlier?: readonly unknown[];
  /** Number of versions after the present one that other nodes may have with other values. */
  readonly skipped?: number;
}

export interface Facts {
  /** No node has a later version of the fact. The next write gets the versions above. */
  getLastVersion(kind: FactKind, id: string): number;
  readonly nodeId: string;
  get<K extends FactKind>(kind: K, id: string): FactValues[K] | undefined;
  /** Publishes a fact. `undefined` publishes its absence. */
  put<K extends FactKind>(
    kind: K,
    id: string,
    value: FactValues[K] | undefined,
    options?: PutOptions,
  ): Promise<void>;
  /**
   * Changes an existing fact. No other write to it can intervene. `undefined` leaves it alone.
   * @returns true if it was written
   */
  update<K extends FactKind>(
    kind: K,
    id: string,
    change: (current: FactValues[K]) => FactValues[K] | undefined,
  ): Promise<boolean>;
  /** Publishes the fact's current value again, above a version that other nodes have. */
  restate(heard: Pick<Entry, "kind" | "id" | "version">): Promise<void>;
}

/** Kind and value match at every call site, which the union type can't express. */
const createEntry = (
  owner: string,
  kind: EntryKind,
  id: string,
  version: number,
  value: unknown,
): Entry => ({ owner, kind, id, version, ...(value === undefined ? {} : { value }) }) as Entry;

/** The change of an update that only reads. */
const unchanged = () => undefined;

/**
 * Refuses updates of a kind that some member does not know, with `upgrade_incomplete`. That member
 * could not vote on the record, and would stay out of sync. Members that are down count too.
 */
export const holdBackNewKinds = (
  registers: Pick<Registers, "update">,
  nodes: { all(): readonly Pick<NodeFact, "node_id" | "record_level">[] },
  levels = KIND_LEVELS,
): Pick<Registers, "update"> => ({
  update(kind, ...rest) {
    const behind = (levels[kind] === 1 ? [] : nodes.all())
      .filter(({ record_level = 1 }) => record_level < levels[kind])
      .map(({ node_id }) => node_id);
    if (behind.length === 0) return registers.update(kind, ...rest);
    const text = `${kind} records need an upgrade of every node; not upgraded: ${behind.join(", ")}`;
    return Promise.reject(new AppError("upgrade_incomplete", text, { meta: { nodes: behind } }));
  },
});

export function readRecords(catalog: Catalog): Pick<Records, "get" | "list"> {
  const get = (kind: LogicalKind, id: string) =>
    isCarriedKind(kind) ? getCarried(catalog, kind, id) : catalog.get(CLUSTER, kind, id)?.value;
  function* list(kind: LogicalKind) {
    if (isCarriedKind(kind))
      yield* listCarriedIds(catalog, kind).flatMap((id) => get(kind, id) ?? []);
    else for (const { value } of catalog.list(kind, { owner: CLUSTER })) if (value) yield value;
  }
  // The compiler cannot narrow the type of a record by the value of `kind`.
  return { get, list } as Pick<Records, "get" | "list">;
}

export function createRecords(catalog: Catalog, registers: Pick<Registers, "update">): Records {
  async function update(
    kind: LogicalKind,
    id: string,
    change = unchanged,
    options?: UpdateOptions,
  ) {
    if (!isCarriedKind(kind)) return (await registers.update(kind, id, change, options))?.value;
    const carried = changeCarrier(kind, id, change);
    const entry = await registers.update("cluster", toCarrierId(kind, id), carried, options);
    return parseCarrier(kind, entry?.value);
  }
  const index: Records["index"] = (rule) => catalog.index(rule);
  return { ...readRecords(catalog), index, read: update, update } as Records;
}

/**
 * Wraps the records so that every write is made under a leadership. Records of a later leader are
 * not overwritten.
 */
export const ledRecords = (records: Records, leadership: Leadership): Records => ({
  ...records,
  read: (kind, id) =>
    records.update(kind, id, fenced<LogicalValues[typeof kind]>(leadership, unchanged)),
  update: (kind, id, change, options) =>
    records.update(kind, id, fenced(leadership, change), options),
});

/** A crash of the host can't take back this many versions of one fact. */
const LOST_VERSIONS = 1_000;

/**
 * Publishes this node's facts. The first version of a fact is the time of its first write, so that
 * a node without its catalog writes above the versions that its peers have. The first write after
 * each start also leaves a gap, because peers may have received versions that were not flushed
 * before the host crashed. The time alone is not enough there, as the clock may have been set back.
 */
export function createFacts(catalog: Catalog, clock: Clock, nodeId: string): Facts {
  const inOrder = new KeyedLock();
  const time = () => Math.max(0, Math.floor(clock.now()));
  const startedAt = time();
  /** Facts that were written since the start. */
  const written = new Set<string>();
  const getLastVersion = (kind: FactKind, id: string): number => {
    const current = catalog.get(nodeId, kind, id);
    const gap = written.has(`${kind}/${id}`) ? 0 : LOST_VERSIONS;
    return current === undefined ? time() : Math.max(current.version + gap, startedAt);
  };
  const write = async (kind: FactKind, id: string, value: unknown, options?: PutOptions) => {
    const current = catalog.get(nodeId, kind, id);
    const key = `${kind}/${id}`;
    const last = getLastVersion(kind, id);
    const entries = [...(options?.earlier ?? []), value].map((version, index) =>
      createEntry(nodeId, kind, id, last + (options?.skipped ?? 0) + 1 + index, version),
    );
    // If a crash lost this gap, the next start would give the same version to another value.
    const needsFlush = !written.has(key) && current !== undefined && last > startedAt;
    await catalog.merge(entries, needsFlush ? { ...options, sync: true } : options);
    written.add(key);
  };
  return {
    nodeId,
    getLastVersion,
    get: (kind, id) => catalog.get(nodeId, kind, id)?.value,
    put: (kind, id, value, options = {}) =>
      inOrder.run(`${kind}/${id}`, async () => {
        const current = catalog.get(nodeId, kind, id);
        if (value === undefined && current?.value === undefined) {
          if (options.local !== undefined) await catalog.merge([], { local: options.local });
          return;
        }
        await write(kind, id, value, options);
      }),
    update: (kind, id, change) =>
      inOrder.run(`${kind}/${id}`, async () => {
        const current = catalog.get(nodeId, kind, id);
        const value = current?.value === undefined ? undefined : change(current.value);
        if (value === undefined) return false;
        await write(kind, id, value);
        return true;
      }),
    restate: ({ kind, id, version }) =>
      inOrder.run(`${kind}/${id}`, async () => {
        const current = catalog.get(nodeId, kind, id);
        if ((current?.version ?? 0) > version) return;
        // Exceeds the versions from before and after the start.
        const above = Math.max(version, startedAt) + 1;
        await catalog.merge([createEntry(nodeId, kind, id, above, current?.value)]);
        written.add(`${kind}/${id}`);
      }),
  };
}

/** Lists keys for a work queue. Templates that are left out come as undefined. */
export function* templateIds(
  records: Pick<Records, "list">,
  isListed: (template: TemplateRecord) => boolean = () => true,
): Iterable<string | undefined> {
  for (const template of records.list("template"))
    yield isListed(template) ? template.template_id : undefined;
}

export const listActiveJobs = (records: Pick<Records, "index">): JobRecord[] =>
  records.index(ACTIVE_JOBS).list();

export const activeJobIds = (records: Pick<Records, "index">): string[] =>
  listActiveJobs(records).map(({ job_id }) => job_id);
