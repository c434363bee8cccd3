/**
 * Keeps the uploads of active builds on two nodes, so that another node can continue a build after
 * the node that received them is lost.
 */
import {
  parseStoredBuild,
  isActiveJob,
  type Catalog,
  type JobRecord,
  type NodeFact,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";
import { activeJobIds, type Records } from "../records/records.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { Uploads } from "./uploads.ts";

const COPIES = 2;

/** Finds the nodes that keep a build's uploads: the one that took the request, and the next one. */
export function chooseKeepers(
  { submitted_to: first = "" }: Pick<JobRecord, "submitted_to">,
  nodes: readonly Pick<NodeFact, "node_id" | "healthy" | "drained">[],
): string[] {
  const able = nodes.filter(({ healthy, drained }) => healthy && !drained);
  const ids = able.map(({ node_id }) => node_id).sort();
  const after = ids.filter((id) => id >= first);
  return [...after, ...ids.filter((id) => id < first)].slice(0, COPIES);
}

/** Lists the names under which the uploads of a build are stored. */
export const listUploads = (job: JobRecord): string[] =>
  (parseStoredBuild(job)?.stages ?? []).flatMap(({ steps }) =>
    steps.flatMap((step) =>
      step.type === "copy" ? [step.upload ?? [], step.times ?? []].flat() : [],
    ),
  );

export interface CopiesDeps extends NodeDeps<"queues"> {
  readonly catalog: Pick<Catalog, "subscribe">;
  readonly records: Pick<Records, "get" | "index">;
  readonly nodes: Pick<Nodes, "self" | "all" | "onChange">;
  readonly uploads: Pick<Uploads, "keep">;
}

export function keepUploads({ catalog, records, nodes, uploads, queues }: CopiesDeps): WorkQueue {
  /** Active builds whose uploads are here. */
  const kept = new Set<string>();
  const queue: WorkQueue = queues.start({
    name: "upload-copies",
    concurrency: Infinity,
    watch: () => [
      catalog.subscribe(({ kind, id }) => kind === "job" && queue.add(id)),
      nodes.onChange(() => queue.hurryAll()),
    ],
    list: () => activeJobIds(records),
    isDue(id) {
      const job = records.get("job", id);
      if (job?.build?.["stages"] !== undefined && isActiveJob(job))
        return !kept.has(id) && chooseKeepers(job, nodes.all()).includes(nodes.self);
      kept.delete(id);
      return false;
    },
    async run(id) {
      const job = records.get("job", id);
      for (const hash of new Set(job && listUploads(job))) await uploads.keep(hash);
      kept.add(id);
    },
  });
  return queue;
}
