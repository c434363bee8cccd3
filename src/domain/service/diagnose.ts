/** Runs the checks of `doctor` on a daemon's own services, for the API and the page. */
import type { CallContext } from "../access/call-context.ts";
import type { Finding } from "../maintenance/finding.ts";
import { runChecks } from "../maintenance/findings.ts";
import type { Services } from "./services.ts";

/** @throws AppError forbidden with the services of a project */
export const diagnose = (
  services: Services,
  context: CallContext,
  now: number,
): Promise<Finding[]> =>
  runChecks(
    {
      self: () => services.nodes.get("self"),
      storage: () => services.storage.refresh({ force: false }),
      async cluster() {
        await services.status.caughtUp?.();
        return services.cluster.view();
      },
      nodes: () => services.nodes.list(),
      jobs: () => services.jobs.list().items,
      failedSnapshots: () => services.snapshots.list({ status: "FAILED", limit: 100 }).items,
      sandboxes: () => services.sandboxes.listLocal(),
      gcPlan: () => services.artifacts.collectGarbage({ dryRun: true }, context),
    },
    now,
  );
