/** Restores a template whose image was dropped, without pulling an image for which there was no room. */
import {
  awaitsRestore,
  restoredArtifact,
  type ArtifactRecord,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Provenances } from "../artifacts/provenance.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

interface DroppedDeps extends NodeDeps<"records"> {
  readonly provenances: Pick<Provenances, "assertValid">;
}

/** @throws AppError provenance_invalid, no_quorum */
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
