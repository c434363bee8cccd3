/** Reads snapshots of sandboxes and their operations, from this node's catalog. */
import {
  defineIndex,
  ONLY_KEY,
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
  type SnapshotInfo,
  type SnapshotService,
  type TemplateRecord,
} from "../../../domain/index.ts";
import {
  listNewestFirst,
  toAgeKey,
  BY_AGE,
  keyOfToken,
  takePage,
  takeSortedPage,
  pageSize,
} from "../records/pages.ts";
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

/** The filters that have keys, the most selective first. Filters ignore case. */
const KEYED_FILTERS = ["snapshot_id", "sandbox_id", "name", "project"] as const;
type KeyedFilter = Partial<Record<(typeof KEYED_FILTERS)[number], string | undefined>>;

const toFilterKeys = (filter: KeyedFilter): string[] => [
  ...KEYED_FILTERS.flatMap((field) =>
    filter[field] ? `${field} ${filter[field].toLowerCase()}` : [],
  ),
  ONLY_KEY,
];

const SNAPSHOTS_BY_AGE = defineIndex(
  "template",
  ({ kind, template_id, origin_sandbox_id, display_name, project }) =>
    kind === "snapshot"
      ? toFilterKeys({
          snapshot_id: template_id,
          sandbox_id: origin_sandbox_id,
          name: display_name,
          project,
        })
      : [],
  { getPosition: ({ created_at, template_id }) => toAgeKey(created_at, template_id) },
);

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
  return {
    list({ limit, next_token, count_up_to, order, ...filter } = {}) {
      const tagged = catalog.get(CLUSTER, "tag", filter.snapshot_id ?? "")?.value?.template_id;
      const wanted = tagged === undefined ? filter : { ...filter, snapshot_id: tagged };
      const isWanted = snapshotFilter(wanted);
      const [key] = toFilterKeys(wanted);
      const token = next_token === "" ? undefined : next_token;
      const rows = listNewestFirst(
        (position) => catalog.index(SNAPSHOTS_BY_AGE).findBefore(key, position),
        order ? undefined : keyOfToken(token, BY_AGE),
      ).filter(({ item }) => isWanted(item));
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
