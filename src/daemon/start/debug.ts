/** Joins the daemon's parts to the report for debug bundles, whose code loads at its first use. */
import { isAppError, valuesIn, type Services } from "../../domain/index.ts";
import type { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import type { ReportDeps } from "../debug/report.ts";
import type { AppDeps } from "../http/kit/ports.ts";
import type { DaemonDeps } from "./deps.ts";
import type { Health } from "./health.ts";

interface DebugSources {
  readonly services: Services;
  readonly health: Health;
  readonly sandboxes: Pick<Sandboxes, "running">;
}

export function createDebugReport(
  { debug, version, clock, metrics }: DaemonDeps,
  { services, health, sandboxes }: DebugSources,
): AppDeps["debugReport"] {
  if (debug === undefined) return undefined;
  const { loaded, environment, recentLog } = debug;
  const deps: ReportDeps = {
    loaded,
    environment,
    recentLog,
    services,
    version,
    clock,
    metrics: () => metrics.registry.metrics(),
    readiness: () => health.ready(),
    valuesOfSandbox(id: string) {
      try {
        return valuesIn(sandboxes.running(id).spec);
      } catch (error) {
        if (isAppError(error)) return [];
        throw error;
      }
    },
  };
  return async (includeOutput) =>
    (await import("../debug/report.ts")).debugReport(deps, includeOutput);
}
