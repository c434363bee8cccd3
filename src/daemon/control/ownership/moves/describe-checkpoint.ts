/** Makes the checkpoint of a subject from the driver's export and the images of its volumes. */
import {
  AppError,
  baseSnapshotId,
  type Checkpoint,
  type SandboxExport,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { toReplicaVersions } from "../../replicas/publish-replica.ts";
import { imageNames } from "../../volumes/volume-record.ts";
import type { CheckpointOffer } from "../../transfer/checkpoint-offer.ts";
import type { MovesDeps } from "./deps.ts";
import type { MoveSubject } from "./move-rpc.ts";

type Deps = Pick<MovesDeps, "records" | "volumes">;

interface Captured {
  readonly subject: MoveSubject;
  readonly exported?: SandboxExport | undefined;
  readonly imagePath?: (name: string) => string;
  readonly signal: AbortSignal;
}

/** The offer serves the files from then on. @throws AppError artifact_not_found */
export async function describeCheckpoint(
  deps: Deps,
  offer: CheckpointOffer,
  { subject: { sandbox, volumes }, exported, imagePath = deps.volumes.imagePath, signal }: Captured,
): Promise<Checkpoint> {
  const { files = [], versions, rootfsDigest = "" } = exported ?? {};
  const images = volumes.flatMap(imageNames).map((name) => ({ name, path: imagePath(name) }));
  return {
    ...(await offer.replace(files, images, signal)),
    artifact_id: sandbox && findArtifact(deps, sandbox.info, rootfsDigest),
    versions: versions && toReplicaVersions(versions),
  };
}

function findArtifact({ records }: Deps, info: SandboxInfo, digest: string): string {
  const usual = records.get("template", baseSnapshotId(info))?.artifact_id ?? "";
  if (records.get("artifact", usual)?.digest === digest) return usual;
  for (const artifact of records.list("artifact")) {
    if (artifact.digest === digest && artifact.status === "READY") return artifact.artifact_id;
  }
  const what = `the cluster has no record of the image of sandbox ${info.sandbox_id}`;
  throw new AppError("artifact_not_found", what);
}
