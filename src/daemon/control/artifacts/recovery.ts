/** Brings artifacts' records and this node's holdings in line with the files on its disk. */
import {
  CLUSTER,
  artifactMachine,
  errorText,
  isAppError,
  isRecordKind,
  timestampNow,
  type ArtifactRecord,
  type KeyedLock,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Builder } from "./builder.ts";

interface RecoveryDeps extends NodeDeps<
  "clock" | "log" | "catalog" | "records" | "facts" | "store"
> {
  /** Is held while an artifact's files are created or removed, and so differ from the catalog. */
  readonly files: Pick<KeyedLock, "isBusy">;
  readonly isBuilding: (builder: Builder) => boolean;
  /** Reports whether this node has the file, and knows of no damage. */
  readonly isHere: (artifact: ArtifactRecord) => boolean;
  /** Publishes that this node has the whole artifact. */
  readonly publishHolding: (artifact: ArtifactRecord) => Promise<void>;
}

/** @returns `Artifacts.recover` */
export function createRecovery(deps: RecoveryDeps): () => Promise<void> {
  const { records, facts, store, clock, log, publishHolding } = deps;

  /** Reports whether this node was the builder, under a leadership that has ended. */
  const isOwnAbandonedBuild = ({ builder }: ArtifactRecord): boolean =>
    builder === undefined || (builder.node_id === facts.nodeId && !deps.isBuilding(builder));

  const recoverHeld = async (artifact: ArtifactRecord): Promise<void> => {
    const id = artifact.artifact_id;
    if (deps.files.isBusy(id)) return;
    const entry = deps.catalog.get(CLUSTER, "artifact", id);
    const known = entry?.value;
    if (entry !== undefined && known === undefined) {
      await store.remove(id);
      // The bytes stay while a snapshot uses them.
      if (store.find(id) !== undefined) return;
      log.info("files of a deleted artifact were removed", { artifact_id: id });
      return facts.put("holding", id, undefined);
    }
    if (known?.status === "READY" && known.digest !== artifact.digest) return;
    // A copy that is damaged or missing was withdrawn on purpose.
    if (!deps.isHere(artifact)) return;
    if (known === undefined) log.warn("artifact found on disk", { artifact_id: id });
    // The sidecar has the finished record. The daemon may have died before it wrote the record, or
    // another node may have failed to build an artifact that this node has.
    const isBehind = (current: ArtifactRecord | undefined) =>
      current === undefined ||
      current.status === "FAILED" ||
      (current.status === "BUILDING" && isOwnAbandonedBuild(current));
    if (isBehind(known)) {
      await records.update("artifact", id, (current) => (isBehind(current) ? artifact : undefined));
    }
    if (facts.get("holding", id)?.complete !== true) await publishHolding(artifact);
  };

  /** No readable file names the artifact, but its bytes may still be here. */
  const recoverUnnamed = async (artifact: ArtifactRecord): Promise<void> => {
    const { artifact_id: id, digest } = artifact;
    if (deps.files.isBusy(id)) return;
    const isPublished = facts.get("holding", id)?.complete === true;
    const isHere = store.findDigest(digest)?.sizeBytes === artifact.ext4_size_bytes;
    const isLeaving = artifact.cleaned_by?.includes(facts.nodeId) === true;
    const isNamed = () => store.inventory().some((other) => other.artifact.digest === digest);
    if (isHere && !isLeaving && (isPublished || !isNamed())) {
      log.info("an artifact's sidecar was restored", { artifact_id: id });
      await store.addSidecar(digest, { artifact });
      if (!isPublished) await publishHolding(artifact);
    } else if (isPublished && !store.unusable().some((file) => file.digest === digest)) {
      log.warn("artifact's file is missing", { artifact_id: id });
      await facts.put("holding", id, undefined);
    }
  };

  const recoverRecorded = async (artifact: ArtifactRecord): Promise<void> => {
    const id = artifact.artifact_id;
    if (artifact.status === "BUILDING" && isOwnAbandonedBuild(artifact)) {
      await records.update("artifact", id, (current) =>
        current?.status === "BUILDING" && isOwnAbandonedBuild(current)
          ? {
              ...current,
              status: artifactMachine.next(id, "BUILDING", "fail"),
              last_error: "the daemon stopped during the build",
              updated_at: timestampNow(clock),
            }
          : undefined,
      );
    } else if (artifact.status === "READY" && store.find(id) === undefined) {
      await recoverUnnamed(artifact);
    }
  };

  /** Logs the error and continues, unless it would affect every artifact, like no_quorum. */
  const passOver = (artifact_id?: string) => (error: unknown) => {
    if (isAppError(error) && error.row.retryable) throw error;
    const fields = { artifact_id, reason: errorText(error) };
    log.warn("artifacts could not be compared with the disk; the next pass tries again", fields);
  };

  return async () => {
    await store.recheck().catch(passOver());
    for (const { artifact } of store.inventory()) {
      await recoverHeld(artifact).catch(passOver(artifact.artifact_id));
    }
    for (const artifact of [...records.list("artifact")]) {
      await recoverRecorded(artifact).catch(passOver(artifact.artifact_id));
    }
    // A quorum may have the record that this node can't read. Reading it there restores it.
    for (const { kind, id, owner } of deps.catalog.quarantinedRows()) {
      if (owner === CLUSTER && isRecordKind(kind)) await records.read(kind, id).catch(passOver());
    }
  };
}
