/**
 * Keeps the uploads of active builds on two nodes, so that another node can continue a build after
 * the node that received them is lost.
 */
import {
  parseStoredBuild,
  errorText,
  isActiveJob,
  type Catalog,
  type JobRecord,
  type Log,
  type NodeFact,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";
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

const listUploads = (job: JobRecord): string[] =>
  (parseStoredBuild(job)?.stages ?? []).flatMap(({ steps }) =>
    steps.flatMap((step) =>
      step.type === "copy" ? [step.upload ?? [], step.times ?? []].flat() : [],
    ),
  );

export interface CopiesDeps {
  readonly catalog: Pick<Catalog, "subscribe">;
  readonly records: Pick<Records, "list">;
  readonly nodes: Pick<Nodes, "self" | "all" | "onChange">;
  readonly uploads: Pick<Uploads, "keep">;
  readonly log: Log;
}

/** Begins to keep copies. Returns a function that stops the copying. */
export function keepUploads({ catalog, records, nodes, uploads, log }: CopiesDeps): () => void {
  /** Builds whose uploads are here, or on their way. */
  const kept = new Set<string>();
  const keep = async (job: JobRecord): Promise<void> => {
    kept.add(job.job_id);
    try {
      for (const hash of new Set(listUploads(job))) await uploads.keep(hash);
    } catch (error) {
      kept.delete(job.job_id);
      const facts = { job_id: job.job_id, reason: errorText(error) };
      log.info("the uploads of a build have no copy here yet", facts);
    }
  };
  const reconcile = (): void => {
    const builds = [...records.list("job")].filter(
      (job) => job.build?.["stages"] !== undefined && isActiveJob(job),
    );
    for (const id of kept) if (!builds.some((job) => job.job_id === id)) kept.delete(id);
    for (const job of builds) {
      if (!kept.has(job.job_id) && chooseKeepers(job, nodes.all()).includes(nodes.self))
        void keep(job);
    }
  };
  const unsubscribers = [
    catalog.subscribe((entry) => {
      if (entry.kind === "job") reconcile();
    }),
    nodes.onChange(reconcile),
  ];
  reconcile();
  return () => unsubscribers.forEach((end) => end());
}
