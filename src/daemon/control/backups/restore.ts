/** Restores a backup: checks it, adds its records, usage, files, volumes and sandboxes, and has the replicas made. */
import {
  AWAITS_RESTORE,
  AppError,
  BUCKET_FOLDER_RECORD,
  awaitsRestore,
  errorText,
  describeGaps,
  isAppError,
  isOutOfScope,
  needsRebuild,
  type ArtifactRecord,
  type BackupHeader,
  type Restored,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Artifacts } from "../artifacts/artifacts.ts";
import { listReplicas } from "../records/records.ts";
import type { UsageReports } from "../usage/usage-reports.ts";
import { restoreMemory } from "./commit-memory.ts";
import { readBackup, readUsage, type Backup, type OnFile } from "./read.ts";
import { restoreAsDropped, restoreRecords, type RecordDeps } from "./restore-records.ts";
import { RestoredFiles, type FileDeps } from "./restore-files.ts";
import { RestoredSandboxes, type RestoredSandboxDeps } from "./restore-sandboxes.ts";
import { RestoredVolumes, type RestoredVolumeDeps } from "./restore-volumes.ts";
import { restoreSharedGuests, type SharedGuestTargets } from "./shared-guests.ts";
import type { Rebuilder } from "./rebuild.ts";

/** Takes from the S3 bucket what the backup has no files of. */
export interface BucketRestore {
  /** Learns what the bucket has. @throws AppError bucket_unavailable */
  list(): Promise<void>;
  image(saved: ArtifactRecord): Promise<unknown>;
  snapshot(snapshot: TemplateRecord): Promise<void>;
  /** @param folder that of the saved cluster @returns warnings */
  checkpoints(folder: string): Promise<string[]>;
}

export interface RestoreDeps extends FileDeps, SharedGuestTargets, Pick<RecordDeps, "catalog"> {
  readonly forVolumes: RestoredVolumeDeps;
  readonly forSandboxes: RestoredSandboxDeps;
  readonly artifacts: Pick<Artifacts, "isAvailable">;
  readonly rebuilder: Pick<Rebuilder, "begin">;
  readonly bucket: BucketRestore | undefined;
  readonly usage: Pick<UsageReports, "restore">;
  /** Names the saved settings that are not in force here. */
  readonly differing: (saved: BackupHeader["settings"]) => readonly string[];
}

/** Lists what worked at the time of the backup, and has no usable replica on any member now. */
async function findLost(deps: RestoreDeps, backup: Backup): Promise<TemplateRecord[]> {
  const { records, catalog, nodes, clock } = deps;
  const lost: TemplateRecord[] = [];
  let seen = 0;
  for (const [id, saved] of backup.records.template) {
    if (++seen % 500 === 0) await clock.sleep(0);
    const here = records.get("template", id);
    if (here === undefined || !needsRebuild(saved)) continue;
    const isHeld = listReplicas(catalog, id).some(
      ({ status, node_id }) => status === "READY" && nodes.isMember(node_id),
    );
    if (!isHeld && !["PENDING", "CREATING", "DELETING"].includes(here.status)) lost.push(here);
  }
  return lost;
}

/** Says why no redo is begun for a template that exists, but is limited to lost nodes. */
const withoutNodes = ({ template_id, distribution_scope = [] }: TemplateRecord): string =>
  `it is limited to ${distribution_scope.join(", ")}, which the cluster lacks: ` +
  `\`templatecenter tpl redo ${template_id} --node NODE\` puts it on another node`;

/** Puts the files in place. If they can't be used, the template or snapshot records the reason. */
async function installFiles(
  deps: RestoreDeps,
  backup: Backup,
  files: RestoredFiles,
  lost: readonly TemplateRecord[],
): Promise<void> {
  const { records, artifacts, bucket, clock } = deps;
  const nodes = deps.nodes.all();
  const manifests = new Map(
    backup.manifests.map((manifest) => [manifest.template.template_id, manifest]),
  );
  const { origins } = backup;
  // A snapshot needs its root filesystem on this very node.
  const needsImage = ({ kind, artifact_id = "" }: TemplateRecord) =>
    kind === "snapshot" || !artifacts.isAvailable(records.get("artifact", artifact_id));
  for (const [index, record] of lost.entries()) {
    if (index % 500 === 0) await clock.sleep(0);
    const { template_id: id, artifact_id = "", kind, job_id } = record;
    const fail = (last_error: string) =>
      records.update("template", id, (current) =>
        current === undefined || current.status === "DELETING" || current.job_id !== job_id
          ? undefined
          : { ...current, status: "FAILED", last_error },
      );
    const artifact = backup.records.artifact.get(artifact_id);
    const manifest = manifests.get(id);
    try {
      if (artifact && record.image_dropped === true && !files.hasImage(artifact.digest)) {
        await restoreAsDropped(deps, record, artifact);
        continue;
      }
      if (artifact && needsImage(record)) await files.installArtifact(artifact, origins);
      if (artifact !== undefined) await bucket?.image(artifact);
      if (kind === "template") await restoreMemory(deps, record, backup, files);
      if (kind === "snapshot") {
        await (manifest
          ? files.installSnapshot(record, manifest, backup)
          : bucket?.snapshot(record));
      }
      if (isOutOfScope(record, nodes)) await fail(withoutNodes(record));
      else if (kind === "template" && !awaitsRestore(record)) await fail(AWAITS_RESTORE);
    } catch (error) {
      if (isAppError(error, "no_quorum")) throw error;
      await fail(`its files could not be restored: ${errorText(error)}`);
    }
  }
}

/** A template that had failed stays FAILED, but a redo needs its root filesystem. */
async function installFailed(
  deps: RestoreDeps,
  backup: Backup,
  files: RestoredFiles,
  warnings: string[],
) {
  const { records, artifacts } = deps;
  for (const saved of backup.records.template.values()) {
    const artifact = backup.records.artifact.get(saved.artifact_id ?? "");
    if (needsRebuild(saved) || artifact === undefined) continue;
    if (artifacts.isAvailable(records.get("artifact", artifact.artifact_id))) continue;
    await files.installArtifact(artifact, backup.origins).catch((error: unknown) => {
      warnings.push(`the files of ${saved.template_id} could not be restored: ${errorText(error)}`);
    });
  }
}

/**
 * Orders the work. Templates from steps are first, because only their old jobs have the steps, and
 * new jobs push old ones out. Those with a tag follow, because clients request them.
 */
function inOrder(lost: readonly TemplateRecord[], { records }: Backup): string[] {
  const built = [...records.job.values()].filter((job) => job.build !== undefined);
  const ids = new Set(lost.map(({ template_id }) => template_id));
  const first = [...built, ...records.tag.values()].map(({ template_id }) => template_id);
  return [...new Set([...first.filter((id) => ids.has(id)), ...ids])];
}

/** @throws AppError as `Backups.restore` */
export async function restoreBackup(
  deps: RestoreDeps,
  source: AsyncIterable<Uint8Array>,
  { merge }: { readonly merge: boolean },
): Promise<Restored> {
  const isInUse = deps.records.list("template").next().done !== true;
  const files = new RestoredFiles(deps);
  const volumes = new RestoredVolumes(deps.forVolumes);
  const sandboxes = new RestoredSandboxes(deps.forSandboxes);
  // Otherwise the reservation of the last file would count against the next one.
  const finish = async () => {
    for (const staged of [files, volumes, sandboxes]) await staged.finish();
  };
  async function* admitted(): AsyncGenerator<Uint8Array> {
    // Leaving the loop closes the source, which lets the sender read the error response.
    for await (const bytes of source) {
      if (isInUse && !merge) throw inUse();
      yield bytes;
    }
  }
  const onFile: OnFile = (...file) => finish().then(() => files.begin(...file));
  try {
    const backup = await readBackup(admitted(), onFile, {
      volume: (saved) => finish().then(() => volumes.begin(saved)),
      sandbox: (saved) => finish().then(() => sandboxes.begin(saved)),
    });
    await finish();
    const { warnings, ...counts } = await restoreRecords(deps, backup.records, isInUse);
    await deps.usage.restore(readUsage(backup));
    const lost = await findLost(deps, backup);
    const bucket = await deps.bucket?.list().then(
      () => deps.bucket,
      (error: unknown) => {
        warnings.push(`${errorText(error)}; repeat the restore with --merge when it works`);
        return undefined;
      },
    );
    await installFiles({ ...deps, bucket }, backup, files, lost);
    await installFailed(deps, backup, files, warnings);
    warnings.push(...(await restoreSharedGuests(deps, backup, files)));
    await deps.rebuilder.begin(inOrder(lost, backup));
    if (files.passedOver > 0) {
      warnings.push(
        `dropped images that do not fit on this node, and will be pulled when needed: ${files.passedOver}`,
      );
    }
    const folder = backup.records["bucket-folder"].get(BUCKET_FOLDER_RECORD);
    if (bucket && folder) warnings.push(...(await bucket.checkpoints(folder.id)));
    const added = backup.header.has_volumes && (await volumes.install(backup.volumes, warnings));
    const arrived =
      backup.header.has_sandboxes &&
      (await sandboxes.install({ backup, files, volumes, warnings }));
    // A template without its files is reported as failed, unless it can be made again.
    for (const gap of describeGaps({ ...backup.gaps, missing: [] }))
      warnings.push(`the backup lacks the ${gap}`);
    const { created_at, node_id, settings } = backup.header;
    deps.log.info("a backup was restored", { created_at, made_by: node_id, ...counts });
    const keys = deps.differing(settings).join(", ");
    const hint = "`templatecenter restore FILE --settings` prints them";
    if (keys !== "") warnings.push(`${node_id} had other settings (${keys}): ${hint}`);
    return { ...counts, ...added, ...arrived, warnings };
  } finally {
    await volumes
      .drop()
      .finally(() => sandboxes.drop())
      .finally(() => files.drop());
  }
}

const inUse = (): AppError =>
  new AppError(
    "node_has_templates",
    "there are templates here already: with --merge (merge=true) the backup adds what is missing, " +
      "including what was deleted since it was made",
    // The usual hint of this code is meant for a node that joins, and deletes its templates.
    { meta: { hint: "add --merge, or restore into a cluster without templates" } },
  );
