/** Which replicas fit the guest versions of their nodes, and the rebuilding of stale ones. */
import type { CallContext } from "../access/call-context.ts";
import type { MatrixFilter, TemplateCompatMatrix } from "../maintenance/compat-matrix.ts";
import type { CompatPreview, Upgrade } from "../maintenance/compat-preview.ts";
import type { AdoptedCompat, CompatScan, RescanCompatRequest } from "../maintenance/compat-scan.ts";
import type { ResnapshotView } from "../maintenance/resnapshot.ts";
import type { PageRequest } from "../records/responses.ts";

export interface CompatService {
  /**
   * The compat matrix, ordered by template id. Its summary counts all templates, not just the page.
   */
  matrix(page?: PageRequest & MatrixFilter): TemplateCompatMatrix;
  /** Shows which replicas would be stale if every node had these versions. */
  preview(upgrade: Upgrade): Promise<CompatPreview>;
  /** Progress of the automatic rebuilding of stale replicas. */
  resnapshot(): ResnapshotView;
  /**
   * Evaluates the replicas of these nodes again, one node after the other.
   * @throws AppError invalid_request, node_not_found, peer_unreachable
   */
  rescan(request: RescanCompatRequest, context: CallContext): Promise<CompatScan>;
  /**
   * Binds replicas of unknown versions to the versions that their nodes have now.
   * @throws AppError template_not_found, peer_unreachable
   */
  adoptBaseline(id: string, context: CallContext): Promise<AdoptedCompat>;
  /**
   * Resumes the automatic rebuilding of stale replicas after a failure. @throws AppError no_quorum
   */
  resumeResnapshot(context: CallContext): Promise<ResnapshotView>;
}
