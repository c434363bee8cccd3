/**
 * Commits a sandbox, on its node: snapshots memory and disk in one pause, writes the disk to a root
 * filesystem of its own, and publishes both. The template's record then lets every wanted node make
 * a replica. Where the snapshot fits, the guest continues from its memory; elsewhere it boots from
 * the root filesystem. The mode `filesystem` publishes only the disk. On a node
 * with packs, the root filesystem consists of the parent's chunks and the changed chunks.
 */
import { createHash } from "node:crypto";
import { join } from "node:path";
import {
  AppError,
  type ArtifactRecord,
  DEFAULT_COPIES,
  type DriverSnapshot,
  type Frozen,
  type JobPhase,
  type JobRecord,
  type SandboxInfo,
  type StorageOptions,
  type SandboxRequest,
  type TemplateRecord,
  areAllUpgraded,
  assertFoldersServed,
  assertNoProblems,
  committedSpec,
  copiesProblems,
  describeStoredVariables,
  frozenArtifactId,
  getArchitecture,
  mergeRequest,
  parseCommitRequest,
  sortKeys,
  startsFromBase,
  storageOptions,
  timestampNow,
  toArtifactId,
  toGuestSpec,
  toSentDescription,
  withArtifact,
  pickFields,
  withoutFields,
} from "../../../domain/index.ts";
import type { Members } from "../../../gossip/index.ts";
import { estimateSave, snapshotBytes, type Space } from "../disk/space.ts";
import {
  canPublishChanges,
  publishChanges,
  type ChangesDeps,
  type Derived,
} from "../artifacts/publish-changes.ts";
import { listDerivedPackages, type DerivedPackageDeps } from "../artifacts/derived-packages.ts";
import { publishFile, scratchFor } from "../artifacts/publish-file.ts";
import type { TemplateQuota } from "../quotas/template-quota.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { firstNodes } from "../records/nodes.ts";
import { describeFrozen } from "../replicas/describe-frozen.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { describeSavedSandbox, toSavedRequest } from "./saved-record.ts";

export interface CommitWorkDeps
  extends ChangesDeps, Pick<DerivedPackageDeps, "listPackages">, NodeDeps<"nodes"> {
  readonly members: Pick<Members, "others">;
  readonly templateQuota: TemplateQuota;
  readonly sandboxes: Pick<Sandboxes, "running" | "snapshot" | "planSnapshot">;
  readonly space: Pick<Space, "reserve" | "assertWritable">;
  /** Folder on the filesystem of the artifacts that is emptied at the start. */
  readonly workDir: string;
}

/** Callbacks into the job's worker. */
export interface CommitSteps {
  readonly signal: AbortSignal;
  readonly enter: (
    phase: JobPhase,
    progress: number | undefined,
    change?: Partial<JobRecord>,
  ) => Promise<void>;
  readonly say: (message: string, level?: "info" | "warn") => void;
}

const isDiskOnly = (job: JobRecord): boolean => job.snapshot_mode === "filesystem";

/** A node that cannot read the layer would boot the template, and so lose the memory. */
const keepsMemoryLayer = ({ driver, members, nodes }: CommitWorkDeps): boolean =>
  driver.layers !== undefined && areAllUpgraded(members, nodes);

/** First generation of a commit's replicas. */
const FIRST = 1;

/** Image configuration of a sandbox whose image is unknown. */
const NO_IMAGE: ArtifactRecord["image_config"] = {
  architecture: "",
  os: "linux",
  entrypoint: [],
  cmd: [],
  env: [],
  working_dir: "",
  user: "",
  exposed_ports: [],
  labels: {},
};

/** @throws AppError sandbox_not_found, wrong_status, storage_not_writable, snapshot_failed, … */
export async function commitSandbox(
  deps: CommitWorkDeps,
  job: JobRecord,
  steps: CommitSteps,
): Promise<void> {
  const { sandboxes, records, driver } = deps;
  const { resource_id: id, sandbox_id: sandboxId = "" } = job;
  steps.signal.throwIfAborted();
  await steps.enter("SNAPSHOTTING", 10);
  const { info, spec: own } = sandboxes.running(sandboxId);
  if (!isDiskOnly(job)) assertFoldersServed("commit", { ...own, id: sandboxId });
  const { spec, volumeBytes } = isDiskOnly(job)
    ? { spec: withoutFields(own, "saved_volumes"), volumeBytes: 0 }
    : await sandboxes.planSnapshot(sandboxId);
  await deps.space.assertWritable();
  const parentId = info.snapshot_id ?? info.template_id;
  const parent = records.get("template", parentId);
  const parentArtifact = records.get("artifact", parent?.artifact_id ?? "");
  // After the snapshot, the sandbox and its image may be deleted while the commit reads that image.
  const parentIds = parentArtifact === undefined ? [] : [parentArtifact.artifact_id];
  await records.update(
    "job",
    job.job_id,
    (current) => current && { ...current, artifact_ids: parentIds },
  );
  const template = {
    project: info.project,
    templateId: id,
    memoryMib: toGuestSpec(spec).memoryMib,
  };
  const storage = chooseStorage(job, parent);
  const isPacked = canPublishChanges(deps);
  const copiedBytes = isPacked ? 0 : (parentArtifact?.data_bytes ?? 0);
  const usesBase = startsFromBase({ ...storage, request: spec });
  await deps.templateQuota.assertFits({ ...template, usesBase, dataBytes: copiedBytes });
  const guest = toGuestSpec(spec);
  const save = await estimateSave(driver, sandboxId, guest);
  const hasFullMemory = !isDiskOnly(job) && !keepsMemoryLayer(deps);
  // Chunks get a reservation of their own.
  const savedBytes =
    (isPacked ? save.newBytes : save.bytes) + (hasFullMemory ? snapshotBytes(guest) : 0);
  const reservation = await deps.space.reserve(
    // The volumes' files pass through an overlay into the root filesystem, and are also exported.
    copiedBytes + 3 * volumeBytes + savedBytes,
    "snapshot",
  );
  const dir = join(deps.workDir, `commit-${id}`);
  let frozen: DriverSnapshot | undefined;
  try {
    frozen = await sandboxes.snapshot(sandboxId, {
      snapshotId: id,
      dir,
      sync: true,
      described: spec.saved_volumes,
      ...(isDiskOnly(job) && { isNeverRestored: true }),
      signal: steps.signal,
      onStep: (step) => steps.say(step),
    });
    if (isDiskOnly(job) && frozen.unsynced !== undefined) {
      throw new AppError(
        "snapshot_failed",
        `the disk of ${sandboxId} may lack its last writes: ${frozen.unsynced}`,
      );
    }
    const pause = Math.round(frozen.timings["pause_ms"] ?? 0);
    steps.say(
      `memory and disk of ${sandboxId} were snapshotted; the sandbox paused for ${pause} ms`,
    );
    const warning = unsyncedWarning(frozen);
    if (warning !== "") steps.say(warning, "warn");
    const origin = { frozen, parent, parentArtifact, spec, warning, isPacked };
    const made = await publish(deps, job, origin, steps);
    const memoryMib = toGuestSpec(made.request).memoryMib;
    const { artifact_id: artifactId, data_bytes } = made.artifact;
    await deps.templateQuota.within(
      { ...template, memoryMib, usesBase, artifactId, dataBytes: data_bytes + volumeBytes },
      () => define(deps, job, { ...made, parent, storage, warning, sandbox: info }),
    );
  } finally {
    reservation.release();
    // Leftovers are removed at the next start.
    if (frozen !== undefined) await driver.removeSnapshot(frozen).catch(() => undefined);
  }
}

/** Without memory to restore, the template can start from a base snapshot as its parent does. */
function chooseStorage(job: JobRecord, parent: TemplateRecord | undefined): StorageOptions {
  const inherited = isDiskOnly(job) && parent ? pickFields(parent, ["on_demand", "copies"]) : {};
  const { on_demand, copies = DEFAULT_COPIES, ...others } = { ...inherited, ...job.commit_storage };
  assertNoProblems(copiesProblems({ on_demand, copies: job.commit_storage?.copies }));
  return storageOptions({ ...others, on_demand, copies });
}

/**
 * Warning for the job and the template if the guest could not flush its writes before the snapshot.
 */
const unsyncedWarning = ({ unsynced }: DriverSnapshot): string =>
  unsynced === undefined
    ? ""
    : `${unsynced}: data written in the last seconds before the commit is in the snapshot's ` +
      "memory, and may be missing on nodes that boot the root filesystem instead";

/** A snapshot has the variables of its sandbox, so the search goes on to the nearest template. */
function findTemplateVariables(
  deps: CommitWorkDeps,
  source: TemplateRecord | undefined,
): readonly string[] {
  const seen = new Set<TemplateRecord>();
  while (source?.kind === "snapshot" && !seen.has(source)) {
    seen.add(source);
    source = deps.records.get("template", source.parent_id ?? "");
  }
  return source?.kind === "template" ? toGuestSpec(source.request).env : [];
}

interface Origin {
  readonly frozen: DriverSnapshot;
  readonly parent: TemplateRecord | undefined;
  readonly parentArtifact: ArtifactRecord | undefined;
  readonly spec: SandboxRequest;
  /** Blank if there is none. */
  readonly warning: string;
  /** Only the changed chunks are stored. */
  readonly isPacked: boolean;
}

interface Made {
  readonly artifact: ArtifactRecord;
  /** Absent without the memory. */
  readonly frozen?: Frozen;
  readonly request: SandboxRequest;
}

async function publish(
  deps: CommitWorkDeps,
  job: JobRecord,
  origin: Origin,
  steps: CommitSteps,
): Promise<Made> {
  const { resource_id: id } = job;
  const { parent, parentArtifact, spec, warning } = origin;
  const requested = withoutFields(parseCommitRequest(job).create_request ?? {}, "saved_volumes");
  // Unlike a snapshot, a template may be shared with those who must not have the project's secrets.
  const kept = withoutFields(toSavedRequest(spec, job), "client_data", "egress");
  const request = committedSpec(mergeRequest(requested, kept), id);
  const fingerprint = sha256(JSON.stringify(sortKeys(request)));
  const artifactId = toArtifactId(fingerprint);
  const stored = describeStoredVariables(request, [
    ...findTemplateVariables(deps, parent),
    ...(parentArtifact?.image_config?.env ?? []),
  ]);
  if (stored !== "") steps.say(stored, "warn");
  const warnings = [warning, stored].filter((text) => text !== "").join("; ");
  await steps.enter("BUILDING_EXT4", 40, {
    artifact_id: artifactId,
    template_spec_fingerprint: fingerprint,
    artifact_status: "BUILDING",
    ...(warnings === "" ? {} : { warning: warnings }),
  });
  const about = {
    artifact_id: artifactId,
    template_spec_fingerprint: fingerprint,
    build_key: `commit:${id}`,
    source_image_ref: parent?.image_info ?? "",
    writable_layer_size: parentArtifact?.writable_layer_size ?? "",
    image_config: parentArtifact?.image_config ?? NO_IMAGE,
    cube_egress_ca_baked: parentArtifact?.cube_egress_ca_baked ?? false,
    cube_egress_ca_fingerprint: parentArtifact?.cube_egress_ca_fingerprint ?? "",
  };
  const volumePaths = spec.saved_volumes?.map(({ mounts }) => mounts.map(({ path }) => path));
  const input = { snapshot: origin.frozen, keep: isDiskOnly(job), volumePaths };
  const { signal } = steps;
  const to = await scratchFor(deps, artifactId);
  try {
    let flat: Flat;
    if (origin.isPacked) {
      // A build on this commit would otherwise search the whole image for its packages.
      const listPackages = (derived: Derived) => listDerivedPackages(deps, derived, steps);
      const made = await publishChanges(deps, {
        ...input,
        ...(isDiskOnly(job) && { listPackages }),
        parent: parentArtifact,
        about,
        signal,
      });
      flat = { snapshot: made.snapshot, publish: async () => made.artifact };
    } else {
      const { snapshot, rootfs } = await deps.driver.flattenSnapshot({ ...input, to }, { signal });
      flat = { snapshot, publish: () => publishFile(deps, { path: to, ...rootfs }, about) };
    }
    const made = await (isDiskOnly(job)
      ? publishDisk(flat, steps)
      : publishFiles(deps, { ...flat, id, frozen: origin.frozen }, steps));
    const { data_bytes, digest } = made.artifact;
    steps.say(`artifact ${artifactId} published: ${data_bytes} bytes, ${digest}`);
    return { ...made, request: withArtifact(request, made.artifact) };
  } finally {
    await deps.folders.remove(to);
  }
}

/** A snapshot whose disk has become a root filesystem. */
interface Flat {
  readonly snapshot: DriverSnapshot;
  /** Publishes the root filesystem. A whole file then leaves the place where the snapshot has it. */
  readonly publish: () => Promise<ArtifactRecord>;
}

async function publishDisk(flat: Flat, { enter }: CommitSteps): Promise<Omit<Made, "request">> {
  await enter("GENERATING_JSON", 65);
  return { artifact: await flat.publish() };
}

/**
 * Publishes the root filesystem, and the files that the driver needs to restore the guest on it.
 */
async function publishFiles(
  deps: CommitWorkDeps,
  flat: Flat & { readonly id: string; readonly frozen: DriverSnapshot },
  { signal, enter }: CommitSteps,
): Promise<Omit<Made, "request">> {
  const exported = await deps.driver.exportSnapshot(flat.snapshot, {
    signal,
    keepsMemoryLayer: keepsMemoryLayer(deps),
  });
  try {
    const files = exported.files.map((file) => ({
      ...file,
      artifact_id: frozenArtifactId(flat.id, file.name),
    }));
    // Names the files in the job before they exist, so that they never count as orphans.
    await enter("GENERATING_JSON", 65, { artifact_ids: files.map((file) => file.artifact_id) });
    const artifact = await flat.publish();
    for (const file of files) {
      signal.throwIfAborted();
      const { artifact_id } = file;
      await publishFile(deps, file, { artifact_id, build_key: `frozen:${artifact_id}` });
    }
    const as = { generation: FIRST, templateId: "" };
    const isUpgraded = areAllUpgraded(deps.members, deps.nodes);
    const description = toSentDescription(exported.description, isUpgraded);
    return { artifact, frozen: describeFrozen(flat.frozen, as, description, files) };
  } finally {
    await exported.release?.();
  }
}

/** Writes the record. From then on it is a template like any other. */
async function define(
  { records, nodes, clock }: CommitWorkDeps,
  job: JobRecord,
  made: Made & {
    readonly parent: TemplateRecord | undefined;
    readonly storage: StorageOptions;
    readonly sandbox: SandboxInfo;
    readonly warning: string;
  },
): Promise<void> {
  const { artifact, frozen, request, parent, warning } = made;
  const { labels = {}, distribution_scope: scope = [] } = parseCommitRequest(job);
  const at = timestampNow(clock);
  const placement = { distribution_scope: scope, ...made.storage };
  const record: TemplateRecord = {
    ...describeSavedSandbox(job, made.sandbox, parent),
    kind: "template",
    status: "PENDING",
    // Whoever has shared the parent, or a template of this name, has not shared the sandbox's data.
    shared: false,
    labels,
    rootfs_size_bytes_at_snapshot: artifact.ext4_size_bytes,
    ...(frozen && { frozen }),
    artifact_id: artifact.artifact_id,
    ...(warning === "" ? {} : { warning }),
    desired_nodes: firstNodes(nodes.all(), placement, artifact, getArchitecture(request)),
    ...placement,
    request,
    created_at: job.created_at,
    updated_at: at,
  };
  await records.update("template", record.template_id, (current) =>
    current === undefined ? record : undefined,
  );
}

const sha256 = (text: string): string => createHash("sha256").update(text).digest("hex");
