/**
 * Creates a replica from a snapshot of another node: fetches its files, and the driver assembles
 * them.
 */
import {
  AppError,
  discardHint,
  errorText,
  frozenFor,
  isAppError,
  misfit,
  type ArtifactRecord,
  type Clock,
  type DriverSnapshot,
  type Frozen,
  type RuntimeDriver,
  type SnapshotFile,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { Records } from "../records/records.ts";
import { isWhole, type DeliverDeps } from "./deliver-artifact.ts";
import { SnapshotLayers } from "./snapshot-layers.ts";

export interface FrozenDeps extends Pick<DeliverDeps, "store" | "facts" | "log"> {
  readonly records: Pick<Records, "get">;
  readonly swarm: Pick<Swarm, "fetch">;
  readonly driver: RuntimeDriver;
  readonly snapshotLayers: Pick<SnapshotLayers, "fetch">;
  /** Makes a file of the content store that artifact. Returns false if the store lacks the file. */
  readonly holdStored: (artifact: ArtifactRecord, signal: AbortSignal) => Promise<boolean>;
  readonly clock: Pick<Clock, "after">;
  /** Reports whether another node that is up has the whole artifact. */
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
}

/** Interval for checking that some node still has the files that are being fetched. */
const WATCH_MS = 1_000;

/** Reports whether every file of the snapshot can be fetched. */
export const isPublished = ({ records }: Pick<FrozenDeps, "records">, frozen: Frozen): boolean =>
  frozen.layers !== undefined ||
  frozen.files.every(({ artifact_id: id }) => records.get("artifact", id)?.status === "READY");

/**
 * Returns a function that assembles the replica from the other node's files, if they fit this node.
 * Returns undefined if the guest has to be booted instead. A snapshot never allows that, and a
 * commit only on a node that cannot run its memory.
 * @throws AppError like `fetchFrozen`, for a snapshot or a commit
 */
export async function deliverFrozen(
  deps: FrozenDeps,
  template: TemplateRecord,
  options: {
    readonly generation: number;
    readonly dir: string;
    readonly signal: AbortSignal;
    /** The node that has offered the files of its boot. Absent for the files of the record. */
    readonly holder?: string | undefined;
    /** Called with the reason when the guest is booted instead. */
    readonly onBoot: (reason: string) => void;
  },
): Promise<((rootfsPath: string) => Promise<DriverSnapshot | undefined>) | undefined> {
  const { generation, dir, signal, onBoot } = options;
  const frozen = frozenFor(template, generation);
  if (frozen === undefined) return undefined;
  const boots = (error: unknown): undefined => {
    if (template.kind === "snapshot" || signal.aborted) throw error;
    if (options.holder === undefined && !isAppError(error, "snapshot_incompatible"))
      throw toMissingMemory(template, error);
    onBoot(errorText(error));
  };
  try {
    await assertFits(deps, template, frozen, signal);
    const { layers } = frozen;
    const layered =
      layers &&
      (await deps.snapshotLayers.fetch(template, { layers, first: options.holder }, signal));
    const files = layered?.files ?? (await fetchFrozen(deps, frozen, signal));
    return (rootfsPath) =>
      importFrozen(deps, template, frozen, { files, rootfsPath, dir, signal })
        .catch(boots)
        .finally(layered?.release);
  } catch (error) {
    return boots(error);
  }
}

const toMissingMemory = ({ template_id: id }: TemplateRecord, cause: unknown): AppError =>
  new AppError(
    isAppError(cause) ? cause.code : "snapshot_failed",
    `the memory of the commit cannot be used: ${errorText(cause)}. If it is lost, ${discardHint(id)}`,
    { cause },
  );

/** Call this before fetching anything. @throws AppError snapshot_incompatible */
export async function assertFits(
  { driver }: Pick<FrozenDeps, "driver">,
  { kind }: Pick<TemplateRecord, "kind">,
  frozen: Frozen,
  signal: AbortSignal,
): Promise<void> {
  // A snapshot's disk can be booted whatever its memory needs.
  if (kind === "snapshot" && frozen.driver === driver.name && driver.capabilities.bootSnapshot)
    return;
  // A driver knows all its versions only after its trial boot.
  await driver.probe({ signal });
  const { extra, ...versions } = await driver.versions();
  const host = { ...versions, versions_extra: extra, driver: driver.name };
  const reason = misfit(frozen, host);
  if (reason !== undefined) throw new AppError("snapshot_incompatible", reason);
}

/**
 * Fetches the files to this node's disk.
 * @throws AppError artifact_not_ready, peer_unreachable, fetch_failed, disk_space_low
 */
async function fetchFrozen(
  deps: FrozenDeps,
  frozen: Frozen,
  signal: AbortSignal,
): Promise<Pick<SnapshotFile, "name" | "path">[]> {
  const { records, store } = deps;
  const files = [];
  for (const { name, artifact_id: id } of frozen.files) {
    const artifact: ArtifactRecord | undefined = records.get("artifact", id);
    if (artifact?.status !== "READY") {
      throw new AppError("artifact_not_ready", `${name} of the snapshot is not available: ${id}`);
    }
    // A driver may copy the file, and no later repair would reach that copy.
    const before = store.find(id);
    if (before?.digest !== artifact.digest || !(await isWhole(deps, before, signal))) {
      const isLinked = before === undefined && (await deps.holdStored(artifact, signal));
      if (!isLinked) await fetchHeld(deps, artifact, signal);
    }
    const held = store.find(id);
    if (held?.digest !== artifact.digest) {
      throw new AppError("artifact_source_missing", `${id} is not on this node's disk`);
    }
    files.push({ name, path: held.path });
  }
  return files;
}

/**
 * Fails when no node that is up has the artifact. Waiting for a node would help nobody, because the
 * files are optional, or can be fetched later or made again.
 */
export async function fetchHeld(
  { swarm, clock, isHeldElsewhere }: Pick<FrozenDeps, "swarm" | "clock" | "isHeldElsewhere">,
  artifact: ArtifactRecord,
  signal: AbortSignal,
): Promise<void> {
  const gone = new AbortController();
  let timer: { cancel(): void } | undefined;
  const watch = () => {
    if (isHeldElsewhere(artifact)) timer = clock.after(WATCH_MS, watch);
    else {
      const { artifact_id } = artifact;
      gone.abort(new AppError("peer_unreachable", `no node that is up has ${artifact_id}`));
    }
  };
  watch();
  try {
    await swarm.fetch(artifact, { signal: AbortSignal.any([signal, gone.signal]) });
  } finally {
    timer?.cancel();
  }
}

/** @throws AppError snapshot_failed */
export function importFrozen(
  { driver }: Pick<FrozenDeps, "driver">,
  { template_id: id, kind }: Pick<TemplateRecord, "template_id" | "kind">,
  frozen: Frozen,
  on: {
    readonly files: readonly Pick<SnapshotFile, "name" | "path">[];
    readonly rootfsPath: string;
    readonly dir: string;
    readonly signal: AbortSignal;
  },
): Promise<DriverSnapshot> {
  const { guest_image_version, agent_version, kernel_version, versions_extra } = frozen;
  const { files, rootfsPath, dir, signal } = on;
  return driver.importSnapshot(
    {
      ...(kind === "snapshot"
        ? { templateId: frozen.template_id, snapshotId: id }
        : { templateId: id }),
      versions: { guest_image_version, agent_version, kernel_version, extra: versions_extra },
      description: frozen.description,
      isLayered: true,
      files,
      rootfsPath,
      dir,
    },
    { signal },
  );
}
