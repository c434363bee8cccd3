/** Makes the checkpoint of a subject from the driver's export and the images of its volumes. */
import {
  ARTIFACTS_BY_DIGEST,
  AppError,
  DamagedFile,
  allEnded,
  originSnapshotId,
  explainFailure,
  imageFileName,
  type Checkpoint,
  type SandboxExport,
  type SandboxInfo,
  type TransferFile,
} from "../../../../domain/index.ts";
import { toReplicaVersions } from "../../replicas/publish-replica.ts";
import { Offer } from "../../transfer/offer.ts";
import { imageNames } from "../../volumes/volume-record.ts";
import type { MovesDeps } from "./deps.ts";
import type { MoveSubject } from "./move-rpc.ts";

type Deps = Pick<MovesDeps, "records" | "volumes" | "files" | "content">;

export interface Captured {
  readonly subject: MoveSubject;
  /** The driver's files. The caller releases them afterwards. */
  readonly exported?: SandboxExport | undefined;
  /** By the path of an image that a guest writes to: its copy. Default: those of `exported`. */
  readonly images?: ReadonlyMap<string, string> | undefined;
  readonly signal: AbortSignal;
}

export interface OfferedCheckpoint {
  readonly checkpoint: Checkpoint;
  /** Serves the files until `release`, which never rejects. */
  readonly offer: Offer;
  readonly release: () => Promise<unknown>;
}

/** @throws AppError artifact_not_found, volume_damaged, volume_busy, and as `Offer.add` */
export async function offerCheckpoint(deps: Deps, captured: Captured): Promise<OfferedCheckpoint> {
  const { volumes } = deps;
  const { subject, exported, images = exported?.images, signal } = captured;
  const { files = [], versions, rootfsDigest = "" } = exported ?? {};
  const offer = new Offer(deps);
  const exports: Pick<SandboxExport, "release">[] = [];
  const release = () =>
    Promise.allSettled(exports.splice(0).map((sandboxExport) => sandboxExport.release()));
  const addImage = async (image: string): Promise<TransferFile[]> => {
    const path = volumes.imagePath(image);
    const made = await volumes.images
      .export(images?.get(path) ?? path, captured)
      .catch((cause: unknown) => {
        signal.throwIfAborted();
        throw cause instanceof DamagedFile
          ? explainFailure("volume_damaged", `volume ${image}`, cause)
          : cause;
      });
    exports.push(made);
    return offer.add(
      made.files.map((file) => ({ ...file, name: imageFileName(image, file.name) })),
      signal,
    );
  };
  try {
    const [own = [], ...ofImages] = await allEnded([
      offer.add(files, signal),
      ...subject.volumes.flatMap(imageNames).map(addImage),
    ]);
    const checkpoint = {
      files: own,
      volumes: ofImages.flat(),
      artifact_id: subject.sandbox && findArtifact(deps, subject.sandbox.info, rootfsDigest),
      versions: versions && toReplicaVersions(versions),
    };
    return { checkpoint, offer, release };
  } catch (error) {
    await release();
    throw error;
  }
}

function findArtifact({ records }: Deps, info: SandboxInfo, digest: string): string {
  const usual = records.get("template", originSnapshotId(info))?.artifact_id ?? "";
  if (records.get("artifact", usual)?.digest === digest) return usual;
  for (const artifact of records.index(ARTIFACTS_BY_DIGEST).list(digest)) {
    if (artifact.status === "READY") return artifact.artifact_id;
  }
  const what = `the cluster has no record of the image of sandbox ${info.sandbox_id}`;
  throw new AppError("artifact_not_found", what);
}
