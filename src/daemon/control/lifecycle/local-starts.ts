/** Admits this node's new sandboxes and volumes, whichever node has placed them, and reports the load. */
import type {
  CallContext,
  CreateVolumeRequest,
  ForkSandboxRequest,
  ForkedSandbox,
  NodeLoad,
  RunSandboxRequest,
  SandboxInfo,
  StartOptions,
  VolumeInfo,
  VolumeService,
} from "../../../domain/index.ts";
import type { MemoryAdmission } from "../sandboxes/admission/memory-admission.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { AdmittedWork } from "../scheduler/admitted-work.ts";
import type { StartTarget } from "../scheduler/scheduler-rpc.ts";
import type { ContainerVolumes } from "./folder-volumes/container-volumes.ts";
import type { SandboxTraces } from "./sandbox-traces.ts";
import type { SandboxStarts } from "./starts.ts";

export interface HostLoad {
  readonly cpuCount: number;
  readonly memoryBytes: number;
  /** The load average of the last minute. Absent if the host has none. */
  readonly busyCpus?: () => number;
}

export interface LocalStartDeps {
  readonly starts: Pick<SandboxStarts, "create" | "fork">;
  readonly containerVolumes: Pick<ContainerVolumes, "adaptRequest">;
  /** Absent when tracing is off. */
  readonly traces: SandboxTraces | undefined;
  readonly volumes: Pick<VolumeService, "create">;
  readonly admitted: AdmittedWork;
  readonly sandboxes: Pick<Sandboxes, "tokens" | "countVcpus">;
  readonly memory: Pick<MemoryAdmission, "free" | "reclaimable" | "expectedBytes">;
  readonly host: HostLoad;
}

export class LocalStarts implements StartTarget {
  readonly #deps: LocalStartDeps;
  readonly #listeners = new Set<(sandbox: SandboxInfo) => void>();

  constructor(deps: LocalStartDeps) {
    this.#deps = deps;
  }

  /** @throws AppError as `AdmittedWork.admit` and `SandboxService.run` */
  async start(
    request: RunSandboxRequest,
    context: CallContext,
    { withTokens, isMonitored }: StartOptions,
  ): Promise<SandboxInfo> {
    const { admitted, containerVolumes, starts, traces, sandboxes } = this.#deps;
    const create = async () => {
      const adapted = await containerVolumes.adaptRequest(request, context);
      return starts.create(adapted, context);
    };
    const sandbox = await admitted.admit("sandboxes", () => traces?.traceStart(create) ?? create());
    if (isMonitored === true) for (const listener of this.#listeners) listener(sandbox);
    if (withTokens !== true) return sandbox;
    const { envd, traffic } = await sandboxes.tokens(sandbox.sandbox_id, context.caller ?? context);
    return { ...sandbox, envd_token: envd, traffic_token: traffic };
  }

  /** @throws AppError as `AdmittedWork.admit` and `SandboxService.fork` */
  fork(id: string, request: ForkSandboxRequest): Promise<ForkedSandbox[]> {
    const { admitted, starts, traces } = this.#deps;
    const fork = () => starts.fork(id, request);
    return admitted.admit("sandboxes", () => traces?.traceFork(fork) ?? fork());
  }

  /** @throws AppError as `AdmittedWork.admit` and `VolumeService.create` */
  createVolume(request: CreateVolumeRequest, context: CallContext): Promise<VolumeInfo> {
    return this.#deps.admitted.admit("volumes", () => this.#deps.volumes.create(request, context));
  }

  onMonitoredStart(listener: (sandbox: SandboxInfo) => void): void {
    this.#listeners.add(listener);
  }

  async load(templateId: string): Promise<NodeLoad> {
    const { sandboxes, memory, host } = this.#deps;
    // Counted before anything is awaited: the scheduler adds the starts that it sends from now on.
    const starting = this.#deps.admitted.pending;
    return {
      cpu_count: host.cpuCount,
      busy_cpus: host.busyCpus?.() ?? 0,
      vcpus: sandboxes.countVcpus(),
      starting,
      memory_bytes: host.memoryBytes,
      free_bytes: Math.min(await memory.free(), Number.MAX_SAFE_INTEGER),
      reclaimable_bytes: memory.reclaimable(),
      needed_bytes: memory.expectedBytes(templateId),
    };
  }
}
