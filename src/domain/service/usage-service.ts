/** What projects use now, and what they have consumed. */
import type { QuotaStatus } from "../access/quota.ts";
import type { UsageReport, UsageRequest } from "../access/usage.ts";

export interface UsageService {
  /** The project's limits, and its use of each on all nodes. @throws AppError project_not_found */
  quota(project: string): Promise<QuotaStatus>;
  /** Also covers deleted projects. @throws AppError invalid_request */
  report(request: UsageRequest): Promise<UsageReport>;
}
