/** The part of the composition root that counts usage. */
import { countVolumeBytes, type UsageService } from "../../domain/index.ts";
import { Ledger } from "../control/usage/ledger.ts";
import { UsageMeter, type DiskLevels } from "../control/usage/usage-meter.ts";
import { createUsageReports } from "../control/usage/usage-reports.ts";
import { forModule } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export interface Usage {
  readonly service: UsageService;
  readonly meter: UsageMeter;
  /** Counts up to now, copies other members' usage, and deletes old rows. */
  round(): Promise<void>;
}

function sumByProject(
  items: readonly { readonly project?: string; readonly bytes: number }[],
): DiskLevels {
  const sums = new Map<string, number>();
  for (const { project = "", bytes } of items) sums.set(project, (sums.get(project) ?? 0) + bytes);
  return Object.fromEntries(sums);
}

export function createUsage(state: State, { sandboxes, driver }: Runtime): Usage {
  const { clock, catalog, volumes, projects, quotas, templateSizes, members, isUp } = state;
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
    ...forModule(state, "usage"),
    ledger,
    driver,
    listSandboxes: () => sandboxes.list(),
    measureDisk: async () => ({
      own: sumByProject([
        ...(await sandboxes.measureResting()),
        ...volumes.list().map((one) => ({ project: one.project, bytes: countVolumeBytes(one) })),
      ]),
      shared: sumByProject(listTemplates()),
    }),
    isAlone: () => members.others().length === 0,
  });
  sandboxes.beforeProcessEnds(meter.countTraffic);
  const reports = createUsageReports({ ...state, ledger, meter });
  const began = { at: clock.now(), monotonic: clock.monotonic() };
  return {
    meter,
    service: {
      quota: (project) => quotas.status(project),
      report: (request) => reports.report(request),
    },
    async round() {
      await meter.update();
      // A cluster without projects stays silent while it is idle.
      if (projects.list().length > 0) await reports.copy();
      // A clock that jumps ahead must not age the rows.
      await ledger.trim(began.at + clock.monotonic() - began.monotonic);
    },
  };
}
