/**
 * Refuses a join that would drop records which the cluster has never had. Hosts from one machine
 * image have equal records, so they lose nothing when they join the first of them.
 */
import { AppError, contentsNames, type NodeContents } from "../../../domain/index.ts";
import type { RecordComparison } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { OwnRecord } from "./own-records.ts";

interface JoinCheckDeps extends NodeDeps<"nodeId" | "log" | "records"> {
  readonly contents: (nodeId: string) => Promise<NodeContents>;
  readonly listDropped: () => readonly OwnRecord[];
  /** Asks a member. */
  readonly compare: (fingerprints: readonly string[]) => Promise<RecordComparison>;
}

const nameSome = (names: readonly string[]): string =>
  names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${names.length - 3} more` : "");

function refuseLoss(nodeId: string, lost: readonly OwnRecord[]): AppError {
  const names = nameSome(lost.map(({ name }) => name));
  return new AppError(
    "node_has_templates",
    `${nodeId} has records of its own, which a join would drop (${names}), and the cluster ` +
      "has no equal records. Delete them, or join with discard to drop them " +
      "(`templatecenter cluster join TOKEN --discard`; " +
      "snapshots of sandboxes come along). `templatecenter backup FILE --no-volumes " +
      "--no-sandboxes` here and `templatecenter restore FILE --merge` there copy them to the cluster first",
  );
}

/** These come along at a join, so every host of an image would bring them, also after a deletion. */
async function assertNothingComesAlong({ nodeId, records, contents }: JoinCheckDeps) {
  const snapshots = [...records.list("template")].filter(({ kind }) => kind === "snapshot");
  const names = [
    ...contentsNames(await contents(nodeId)),
    ...snapshots.map(({ template_id }) => `snapshot ${template_id}`),
  ];
  if (names.length === 0) return;
  throw new AppError(
    "node_has_templates",
    `${nodeId} has the same records as the cluster, so its data folder may be a copy, and a join ` +
      `would then duplicate ${nameSome(names)}. Delete them here and in the machine image. If only ` +
      "this node has them, `templatecenter cluster join TOKEN --discard` brings them along",
  );
}

/** @throws AppError node_has_templates, and the errors of `compare` */
export async function assertJoinLosesNothing(deps: JoinCheckDeps): Promise<void> {
  const { nodeId, log } = deps;
  const compared = deps.listDropped();
  if (compared.length === 0) return;
  const comparison = await deps.compare(compared.map(({ fingerprint }) => fingerprint));
  const known = new Set([...comparison.current, ...comparison.former]);
  // Listed again, because this node has taken changes meanwhile.
  const dropped = deps.listDropped();
  const templates = new Set(
    dropped.flatMap(({ kind, templateId }) => (kind === "template" ? templateId : [])),
  );
  // A job for an existing template only makes its replicas again, so the template decides.
  const lost = dropped.filter(
    ({ kind, fingerprint, templateId }) =>
      !known.has(fingerprint) && !(kind === "job" && templates.has(templateId)),
  );
  if (lost.length > 0) throw refuseLoss(nodeId, lost);
  await assertNothingComesAlong(deps);
  const outdated = dropped.filter(({ fingerprint }) => comparison.former.includes(fingerprint));
  if (outdated.length === 0) return;
  log.info("the join drops records that the cluster has since changed or deleted", {
    detail: outdated.map(({ name }) => name).join(", "),
  });
}
