/** Reads snapshots of sandboxes and their operations, from this node's catalog. */
import {
  AppError,
  CLUSTER,
  SNAPSHOT_PAGE,
  lineage,
  readyNodes,
  snapshotFilter,
  snapshotInfo,
  snapshotOperation,
  maySeeTemplate,
  templateSeenBy,
  type Catalog,
  type SnapshotInfo,
  type SnapshotService,
  type TemplateRecord,
} from "../../../domain/index.ts";
import {
  BY_AGE,
  keyOfToken,
  takePage,
  takeSortedPage,
  pageSize,
  type Row,
} from "../records/pages.ts";
import { SortedIndex } from "../records/sort-order.ts";
import type { Nodes } from "../records/nodes.ts";
import { listReplicas, type Records } from "../records/records.ts";
import { listRefFacts, type RefFactDeps } from "../refs/ref-facts.ts";

type SnapshotReads = Pick<SnapshotService, "list" | "get" | "readyNodes" | "operation" | "lineage">;

/** @throws AppError snapshot_not_found, also for a template's id */
export function findSnapshot(records: Pick<Records, "get">, id: string): TemplateRecord {
  const record = records.get("template", id);
  if (record?.kind === "snapshot") return record;
  throw new AppError("snapshot_not_found", `snapshot ${JSON.stringify(id)} not found`);
}

/** Keeps the order of snapshots, newest first. Returns those behind a key that pass a test. */
function createSnapshotList(catalog: Catalog) {
  const getRecord = (id: string): TemplateRecord | undefined => {
    const record = catalog.get(CLUSTER, "template", id)?.value;
    return record?.kind === "snapshot" ? record : undefined;
  };
  const index = new SortedIndex(
    [...catalog.list("template", { owner: CLUSTER })].flatMap(({ id }) => {
      const record = getRecord(id);
      return record === undefined ? [] : [{ id, created_at: record.created_at }];
    }),
  );
  catalog.subscribe(({ kind, id }) => {
    if (kind === "template") index.set(id, getRecord(id)?.created_at);
  });
  return function* (
    after: string | undefined,
    isWanted: (record: TemplateRecord) => boolean,
  ): Generator<Row<TemplateRecord>> {
    for (const { id, key } of index.from(after)) {
      const item = getRecord(id);
      if (item !== undefined && isWanted(item)) yield { key, item };
    }
  };
}

export function createSnapshotReads(
  deps: RefFactDeps & {
    readonly records: Records;
    readonly nodes: Pick<Nodes, "all" | "self" | "isMember">;
  },
): SnapshotReads {
  const { catalog, records, nodes } = deps;
  const view = (record: TemplateRecord, options?: { includeRequest?: boolean }): SnapshotInfo => {
    const refs = { count: 0, sandboxes: [] as string[] };
    for (const { value } of listRefFacts(deps, record.template_id)) {
      refs.count += value.count;
      refs.sandboxes.push(...value.sandboxes);
    }
    return snapshotInfo(record, listReplicas(catalog, record.template_id), refs, options);
  };
  const newest = createSnapshotList(catalog);
  return {
    list({ limit, next_token, count_up_to, order, ...filter } = {}) {
      const tagged = catalog.get(CLUSTER, "tag", filter.snapshot_id ?? "")?.value?.template_id;
      const isWanted = snapshotFilter(
        tagged === undefined ? filter : { ...filter, snapshot_id: tagged },
      );
      const token = next_token === "" ? undefined : next_token;
      const rows = newest(order ? undefined : keyOfToken(token, BY_AGE), isWanted);
      const size = pageSize(limit, SNAPSHOT_PAGE);
      const page = order
        ? takeSortedPage(rows, size, { order, next_token: token }, (record) => record)
        : takePage(rows, size, BY_AGE, count_up_to);
      return { ...page, items: page.items.map((record) => view(record)) };
    },
    get: (id, options) => view(findSnapshot(records, id), options),
    readyNodes: (id) =>
      readyNodes({
        template: findSnapshot(records, id),
        replicas: listReplicas(catalog, id),
        nodes: new Map(nodes.all().map((node) => [node.node_id, node])),
        selfId: nodes.self,
      }),
    lineage(id, project) {
      if (id !== undefined && records.get("template", id) === undefined) {
        throw new AppError("template_not_found", `no template or snapshot ${JSON.stringify(id)}`);
      }
      const visible = [...records.list("template")].filter((template) =>
        maySeeTemplate({ project }, template),
      );
      return lineage(
        visible.map((template) => templateSeenBy(project, template)),
        id,
      );
    },
    operation(id) {
      const job = records.get("job", id);
      const found = job === undefined ? undefined : snapshotOperation(job);
      if (found !== undefined) return found;
      throw new AppError(
        "snapshot_operation_not_found",
        `snapshot operation ${JSON.stringify(id)} not found`,
      );
    },
  };
}
