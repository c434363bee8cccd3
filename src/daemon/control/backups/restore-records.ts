/**
 * Adds the records of a backup that this cluster lacks. Each is an ordinary change by quorum, so a
 * restore that was cut off can be repeated.
 */
import {
  isActiveJob,
  isOutOfScope,
  restoredArtifact,
  restoredOutbox,
  restoredTag,
  restoredTemplate,
  restoredToken,
  webhookView,
  withoutOperations,
  listCarriedIds,
  type BackupKind,
  type BackupRecords,
  type JobRecord,
  type LogicalValues,
  type Restored,
  type TemplateRecord,
  awaitsRestore,
  type ArtifactRecord,
} from "../../../domain/index.ts";
import { isUndecided, listRecordedUses } from "../../../migrations/records/template-uses.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { failJob } from "../jobs/job-record.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Provenances } from "../artifacts/provenance.ts";

export interface RecordDeps extends NodeDeps<"clock" | "catalog" | "records"> {
  readonly nodes: Pick<Nodes, "all">;
}

/** Changes that share a flush and a round of votes. */
const AT_ONCE = 16;

/** @returns the saved values that led to a change */
async function writeAll<K extends BackupKind>(
  { records, clock }: RecordDeps,
  kind: K,
  saved: readonly (readonly [id: string, value: LogicalValues[K]])[],
  decide: (
    value: LogicalValues[K],
    here: LogicalValues[K] | undefined,
  ) => LogicalValues[K] | undefined,
): Promise<LogicalValues[K][]> {
  const changed = new Set<LogicalValues[K]>();
  for (let at = 0; at < saved.length; at += AT_ONCE) {
    const writes = saved.slice(at, at + AT_ONCE).map(([id, value]) =>
      records.update(kind, id, (here) => {
        const next = decide(value, here);
        if (next !== undefined) changed.add(value);
        return next;
      }),
    );
    // Updates that change nothing would never let other work run.
    await Promise.all([...writes, clock.sleep(0)]);
  }
  return [...changed];
}

const ifMissing =
  <T>(restored = (value: T) => value) =>
  (value: T, here: T | undefined): T | undefined =>
    here === undefined ? restored(value) : undefined;

function restoredJob({ epoch: _epoch, ...job }: JobRecord): JobRecord {
  const error = { code: "job_interrupted", message: "the job was running during the backup" };
  return isActiveJob(job) ? failJob(job, "fail", error, job.updated_at) : job;
}

async function restoreTokens(deps: RecordDeps, saved: BackupRecords, isInUse: boolean) {
  const tokens = [...saved.token];
  // A cluster with newer tokens may have revoked and forgotten those that it lacks.
  const hasNewer = listCarriedIds(deps.catalog, "token").some((id) => !saved.token.has(id));
  const mayAdd = !(isInUse && hasNewer);
  const lacking = tokens.filter(([id]) => deps.records.get("token", id) === undefined).length;
  await writeAll(deps, "token", tokens, (token, here) => restoredToken(token, here, mayAdd));
  return mayAdd ? { added: lacking, left: 0 } : { added: 0, left: lacking };
}

/** @param isInUse the cluster has templates already */
export async function restoreRecords(
  deps: RecordDeps,
  saved: BackupRecords,
  isInUse: boolean,
): Promise<Restored> {
  // Tokens come first, so that nothing that they protect is ever open.
  const tokens = await restoreTokens(deps, saved, isInUse);
  await writeAll(deps, "project", [...saved.project], ifMissing());
  // The members stay for durable sandboxes that return. The others are removed later.
  await writeAll(deps, "network", [...saved.network], ifMissing(withoutOperations));
  await writeAll(deps, "authority", [...saved.authority], ifMissing());
  const secrets = await writeAll(deps, "secret", [...saved.secret], ifMissing());
  const nodes = deps.nodes.all();
  // Templates precede tags and artifacts, which are deleted when no template belongs to them.
  const whole = [...saved.template].filter(([, { status }]) => status !== "CREATING");
  // The upgrade of a template's sharing may run before the jobs and tags that show its use are here.
  const usedByProjects = new Set(
    listRecordedUses(saved.template.values(), saved.job.values(), saved.tag.values()),
  );
  const withUse = (template: TemplateRecord) =>
    isUndecided(template) && usedByProjects.has(template.template_id)
      ? { ...template, shared: true }
      : template;
  const added = await writeAll(
    deps,
    "template",
    whole,
    ifMissing((template) => restoredTemplate(withUse(template), nodes)),
  );
  const tags = await writeAll(deps, "tag", [...saved.tag], restoredTag);
  const ids = new Set(whole.map(([id]) => id));
  const jobs = [...saved.job].filter(([, job]) => ids.has(job.template_id));
  await writeAll(deps, "job", jobs, ifMissing(restoredJob));
  const used = new Set(whole.map(([, { artifact_id }]) => artifact_id));
  const artifacts = [...saved.artifact].filter(([id]) => used.has(id));
  await writeAll(deps, "artifact", artifacts, ifMissing(restoredArtifact));
  // Outboxes precede webhooks, which would otherwise report every template as new.
  await writeAll(deps, "outbox", [...saved.outbox], ifMissing(restoredOutbox));
  const webhooks = await writeAll(deps, "webhook", [...saved.webhook], ifMissing());

  const warnings = added
    .filter((template) => isOutOfScope(template, nodes))
    .map(
      ({ template_id, distribution_scope = [] }) =>
        `${template_id} goes to all nodes, because none of its own is here: ${distribution_scope.join(", ")}`,
    );
  for (const { name, origin } of webhooks.map(webhookView)) {
    warnings.push(`the webhook ${name} is restored: this cluster sends events to ${origin} now`);
  }
  for (const keyId of new Set(secrets.map(({ encrypted }) => encrypted.key_id)))
    warnings.push(
      `restored secrets need the file secret-keys/${keyId} in the data folder of a node`,
    );
  if (tokens.left > 0) {
    warnings.push(`access tokens left out, because this cluster has newer ones: ${tokens.left}`);
  }
  const snapshots = added.filter(({ kind }) => kind === "snapshot").length;
  const templates = added.length - snapshots;
  return { templates, snapshots, tags: tags.length, tokens: tokens.added, warnings };
}

interface DroppedDeps extends NodeDeps<"records"> {
  readonly provenances: Pick<Provenances, "assertValid">;
}

/**
 * Restores a template whose image was dropped, without pulling an image for which there was no
 * room.
 * @throws AppError provenance_invalid, no_quorum
 */
export async function restoreAsDropped(
  { records, provenances }: DroppedDeps,
  { template_id, job_id }: TemplateRecord,
  saved: ArtifactRecord,
): Promise<void> {
  await provenances.assertValid(saved);
  await records.update("artifact", saved.artifact_id, (current) =>
    current === undefined || current.status === "FAILED"
      ? { ...restoredArtifact(saved), status: "READY", last_error: "" }
      : undefined,
  );
  await records.update("template", template_id, (current) =>
    current !== undefined && current.job_id === job_id && awaitsRestore(current)
      ? { ...current, status: "READY", last_error: "" }
      : undefined,
  );
}
