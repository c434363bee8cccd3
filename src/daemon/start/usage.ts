/** The part of the composition root that counts usage. */
import { PROJECTS, sumByProject, type UsageService } from "../../domain/index.ts";
import { Ledger } from "../control/usage/ledger.ts";
import { UsageMeter } from "../control/usage/usage-meter.ts";
import { createUsageReports, type UsageReports } from "../control/usage/usage-reports.ts";
import { createUsageService } from "../control/usage/usage-service.ts";
import type { Work } from "./builds.ts";
import { createHoldings } from "../control/cluster/disk-use.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export interface Usage {
  readonly service: UsageService;
  readonly ledger: Ledger;
  readonly meter: UsageMeter;
  readonly reports: Pick<UsageReports, "history" | "restore">;
  /** Counts up to now, copies other members' usage, and deletes old rows. */
  round(): Promise<void>;
}

export function createUsage(state: State, runtime: Runtime, work: Work): Usage {
  const { log, clock, random, nodeId, catalog, records, hub, transport } = state;
  const { members, isUp, volumes, inventory, projects, quotas, templateSizes } = state;
  const { sandboxes, replicas, driver } = runtime;
  const { stepCache, uploads, buildDisks } = work;
  const holdings = createHoldings(
    { clock, nodeId, records, meter: state.meter, volumes, inventory },
    { sandboxes, replicas },
    { stepCache, uploads, buildDisks },
  );
  /** Templates belong to no node, so the first member that is up counts them for all. */
  const listTemplates = () =>
    members.others().some((nodeId) => nodeId < members.self && isUp(nodeId))
      ? []
      : projects
          .list()
          .flatMap(({ name: project }) =>
            templateSizes.list(project).map(({ bytes }) => ({ project, bytes })),
          );
  const ledger = new Ledger(catalog, clock);
  const meter = new UsageMeter({
    log: log.child({ module: "usage" }),
    clock,
    random,
    catalog,
    hub,
    ledger,
    driver,
    listSandboxes: () => sandboxes.list(),
    async measureDisk() {
      await holdings.measure();
      const own = holdings
        .list()
        .map(({ project, amounts }) => ({ project, bytes: amounts.disk_bytes ?? 0 }));
      return {
        own: Object.fromEntries(sumByProject(own)),
        shared: Object.fromEntries(sumByProject(listTemplates())),
      };
    },
    isAlone: () => members.others().length === 0,
  });
  sandboxes.beforeProcessEnds(meter.countTraffic);
  const reports = createUsageReports({
    clock,
    random,
    catalog,
    transport,
    members,
    isUp,
    ledger,
    meter,
  });
  const began = { at: clock.now(), monotonic: clock.monotonic() };
  return {
    ledger,
    meter,
    reports,
    service: createUsageService({ clock, records, quotas, reports }),
    async round() {
      await meter.update();
      // A cluster without projects stays silent while it is idle.
      if (state.records.index(PROJECTS).count() > 0) await reports.copy();
      // A clock that jumps ahead must not age the rows.
      await ledger.trim(began.at + clock.monotonic() - began.monotonic);
    },
  };
}
