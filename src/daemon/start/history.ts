/** The part of the composition root that records the history for graphs. */
import { join } from "node:path";
import type { HistoryService, Services } from "../../domain/index.ts";
import { HistoryLog, type HistoryFiles } from "../control/history/history-log.ts";
import { createHistoryService } from "../control/history/history-service.ts";
import { HistoryRecorder, type HostUse } from "../control/history/recorder.ts";
import { SandboxSampler } from "../control/history/sandbox-sampler.ts";
import type { HostLoad } from "../control/lifecycle/local-starts.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export interface HistoryHost {
  /** Absent in the simulation, whose hosts use nothing that could be measured. */
  readonly meters?: {
    readonly files: HistoryFiles;
    /** Share of all processors since the previous call. */
    readonly busyShare: () => Promise<number | undefined>;
    readonly availableMemory: () => Promise<number>;
  };
}

const NO_FILES: HistoryFiles = {
  names: async () => [],
  read: async () => undefined,
  append: async () => undefined,
  remove: async () => undefined,
};

export function createHistory(
  state: State,
  runtime: Runtime,
  { cpuCount, memoryBytes, meters }: HostLoad & HistoryHost,
  services: Pick<Services, "nodes" | "sandboxes">,
): { readonly service: HistoryService; readonly recorder: HistoryRecorder } {
  const { config, log, clock, transport, members, meter, projects } = state;
  const { nodes, sandboxes } = services;
  const measureHost = async (): Promise<HostUse> => {
    const [share, available = Infinity] = await Promise.all([
      meters?.busyShare(),
      meters?.availableMemory(),
    ]);
    const { total_bytes: disk = 0, free_bytes: free = 0 } = meter.latest() ?? {};
    return {
      cpus_used: share === undefined ? null : Math.round(share * cpuCount * 1_000) / 1_000,
      cpus_total: cpuCount,
      memory_used_bytes: available === Infinity ? null : Math.max(0, memoryBytes - available),
      memory_total_bytes: memoryBytes,
      disk_used_bytes: disk === 0 ? null : Math.max(0, disk - free),
      disk_total_bytes: disk === 0 ? null : disk,
    };
  };
  const sampler = new SandboxSampler({ driver: runtime.driver, clock });
  const recorder = new HistoryRecorder({
    log: log.child({ module: "history" }),
    clock,
    history: new HistoryLog(meters?.files ?? NO_FILES, join(config.data_dir, "history")),
    sampler,
    listSandboxes: () => runtime.sandboxes.list(),
    measureHost,
  });
  const service = createHistoryService({
    clock,
    transport,
    members,
    projects,
    nodes,
    sandboxes,
    recorder,
    sampler,
  });
  return { service, recorder };
}
