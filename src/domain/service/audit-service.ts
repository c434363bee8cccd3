/** The audit trails of all nodes. */
import type { AuditPage, AuditReport, AuditRequest } from "../access/audit.ts";

export interface AuditService {
  /**
   * Searches the audit trails of all nodes, or of one.
   * @throws AppError node_not_found
   */
  search(request: AuditRequest): Promise<AuditPage>;
  /** Checks the audit trails of all nodes, or of one. @throws AppError node_not_found */
  verify(nodeId?: string): Promise<AuditReport>;
}
