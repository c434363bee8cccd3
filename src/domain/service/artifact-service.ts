/** Artifacts: the root file systems of templates, and their garbage collection. */
import type { CallContext } from "../access/call-context.ts";
import type { SwarmView } from "../cluster/cluster.ts";
import type { PackageList } from "../image/packages.ts";
import type { ArtifactWhy, GcReport } from "../maintenance/collection.ts";
import type { ArtifactInfo } from "../records/artifact-schema.ts";
import type { ProvenanceStatus } from "../records/provenance.ts";
import type { Page, PageRequest } from "../records/responses.ts";

export interface ArtifactService {
  /** Ordered by id; all of them without a page. */
  list(page?: PageRequest): Page<ArtifactInfo>;
  /** @throws AppError artifact_not_found */
  get(id: string): ArtifactInfo;
  /** Reports who signed the artifact's provenance. @throws AppError artifact_not_found */
  provenanceStatus(id: string): Promise<ProvenanceStatus>;
  /**
   * Lists the packages in the artifact.
   * @throws AppError artifact_not_found, packages_unknown, peer_unreachable
   */
  packages(id: string): Promise<PackageList>;
  /** Explains why the artifact still exists. @throws AppError artifact_not_found */
  explain(id: string): Promise<ArtifactWhy>;
  /** Distributions in progress, or that of one artifact. @throws AppError artifact_not_found */
  swarms(artifactId?: string): readonly SwarmView[];
  /** The running nodes that have the artifact's bytes. Empty if this node has an intact copy. */
  listSources(id: string): string[];
  /** The download token, for callers that may hand it out. */
  downloadToken(id: string): string;
  /** @throws AppError artifact_not_found, artifact_token_invalid, artifact_source_missing */
  open(
    id: string,
    token: string | undefined,
    range?: { start: number; end: number },
  ): Promise<{ info: ArtifactInfo; body: AsyncIterable<Uint8Array> }>;
  /** @throws AppError artifact_not_found, wrong_status, no_quorum */
  undelete(id: string, context: CallContext): Promise<ArtifactInfo>;
  /** Removes what is due now; `dryRun` only reports it. The report includes steps that failed. */
  collectGarbage(
    options: { dryRun: boolean; remove?: string },
    context: CallContext,
  ): Promise<GcReport>;
}
