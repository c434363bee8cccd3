/** Runs the checks of `doctor` on a daemon's own services, for the API and the page. */
import type { CallContext } from "../access/call-context.ts";
import { reaches } from "../access/roles.ts";
import { AppError, isAppError } from "../base/errors.ts";
import { bucketFindings } from "../maintenance/bucket-findings.ts";
import type { Finding } from "../maintenance/finding.ts";
import {
  certificateFindings,
  clockFinding,
  clusterFindings,
  daemonFailure,
  gcFindings,
  hostFindings,
  jobFinding,
  keptFinding,
} from "../maintenance/findings.ts";
import { secretKeyFindings } from "../maintenance/secret-key-findings.ts";
import { workFindings } from "../maintenance/work-findings.ts";
import type { Services } from "./services.ts";
import { restrictionFindings } from "../maintenance/restriction-findings.ts";

interface DiagnoseOptions {
  /** A server that the node should try to reach. */
  readonly url?: string | undefined;
  /**
   * Runs each check that starts processes, asks other hosts or reads all sandboxes. A caller who
   * diagnoses often may return the check's earlier findings instead.
   */
  readonly runCostly?: (name: string, check: () => Promise<Findings>) => Promise<Findings>;
}

type Findings = readonly Finding[];

/**
 * A read that fails is the last finding.
 * @throws AppError forbidden with the services of a project, and for a URL without the role admin
 */
export async function diagnose(
  services: Services,
  context: CallContext,
  now: number,
  { url, runCostly = (_name, check) => check() }: DiagnoseOptions = {},
): Promise<Finding[]> {
  if (url !== undefined && !reaches(context.caller?.role, "admin")) {
    const meta = { role_needed: "admin" };
    throw new AppError("forbidden", "naming a server needs the role admin", { meta });
  }
  const findings: Finding[] = [];
  const addCostly = async (name: string, check: () => Promise<Findings> | Findings | undefined) =>
    findings.push(...(await runCostly(name, async () => (await check()) ?? [])));
  try {
    const self = services.nodes.get("self");
    findings.push(...hostFindings(self, await services.storage.refresh({ force: false })));
    await addCostly("programs", () => services.status.checkPrograms?.());
    await services.status.caughtUp?.();
    findings.push(...clusterFindings(services.cluster.view()));
    const nodes = services.nodes.list();
    findings.push(...certificateFindings(nodes, now), ...bucketFindings(nodes));
    if (services.projects.list().length > 0)
      findings.push(...restrictionFindings(nodes), ...(services.status.checkSharing?.() ?? []));
    await addCostly("keys", async () =>
      secretKeyFindings((await services.status.checkKeys?.()) ?? []),
    );
    await addCostly("outgoing", () => services.status.checkOutgoing?.(url));
    findings.push(jobFinding(services.jobs.list().items, now));
    findings.push(...workFindings(services.status.queues?.() ?? []));
    findings.push(keptFinding(services.snapshots.list({ status: "FAILED", limit: 100 }).items));
    await addCostly("clocks", () => [clockFinding(services.sandboxes.listLocal())]);
    await addCostly("gc", async () =>
      gcFindings(await services.artifacts.collectGarbage({ dryRun: true }, context)),
    );
  } catch (error) {
    if (!isAppError(error) || (error.code === "forbidden" && findings.length === 0)) throw error;
    findings.push(daemonFailure(error));
  }
  return findings;
}
