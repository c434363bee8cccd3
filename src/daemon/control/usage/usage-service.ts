/** Handles requests about what projects use of their quotas, and what they have consumed. */
import {
  AppError,
  projectNameSchema,
  type QuotaStatus,
  type UsageService,
} from "../../../domain/index.ts";
import { type CountDeps, readLimitUse } from "../limits/record-limits.ts";
import type { UsageReports } from "./usage-reports.ts";

interface UsageServiceDeps extends CountDeps {
  readonly quotas: { status(project: string): Promise<QuotaStatus> };
  readonly reports: Pick<UsageReports, "report">;
}

export function createUsageService(deps: UsageServiceDeps): UsageService {
  const { records, quotas, reports } = deps;
  /** A deleted project keeps its record. Without a quorum, a project may exist unknown to this node. */
  const mayHaveExisted = async (name: string): Promise<boolean> =>
    projectNameSchema.safeParse(name).success &&
    (records.get("project", name) ?? (await records.read("project", name).catch(() => ({})))) !==
      undefined;
  return {
    async quota(project) {
      const status = await quotas.status(project);
      const networks = readLimitUse(deps, { kind: "network", project }).used;
      return { ...status, used: { ...status.used, networks } };
    },
    async report(request) {
      const { project } = request;
      const report = await reports.report(request);
      // A backup may have brought the usage of a project without its record.
      if (!project || report.items.length > 0 || (await mayHaveExisted(project))) return report;
      throw new AppError("project_not_found", `project ${JSON.stringify(project)} not found`);
    },
  };
}
