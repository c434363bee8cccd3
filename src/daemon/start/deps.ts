/** Parts of a daemon that the process provides. */
import type { Clock, Log, Random, ToCommandLine, Tracer } from "../../domain/index.ts";
import type { Departure } from "../control/cluster/formation-state.ts";
import type { ReportDeps } from "../debug/report.ts";
import type { Bulk } from "../../system/bulk/bulk.ts";
import type { Config } from "../host/config.ts";
import type { RestartListener } from "../http/server/restart-listener.ts";
import type { Metrics } from "../host/metrics.ts";

export interface DaemonDeps {
  readonly config: Config;
  readonly version: string;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
  readonly metrics: Metrics;
  /** The longest recent stall of the event loop. */
  readonly loopLagMs: () => number;
  readonly bulk: Bulk;
  /** Absent without a cluster secret. */
  readonly restartListener?: RestartListener | undefined;
  /** The command line provides it. Without it, the page shows no commands beside its forms. */
  readonly toCommandLine?: ToCommandLine | undefined;
  /** Absent when tracing is off. */
  readonly tracer?: Tracer;
  /** Absent in the simulation. */
  readonly departure?: Departure;
  /** Absent in the simulation. */
  readonly debug?: Pick<ReportDeps, "loaded" | "environment" | "recentLog">;
}
