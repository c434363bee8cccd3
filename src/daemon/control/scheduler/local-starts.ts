/** Starts sandboxes and creates volumes here for any node's scheduler, and reports the load. */
import type {
  CallContext,
  CreateVolumeRequest,
  NodeLoad,
  RunSandboxRequest,
  SandboxInfo,
  StartOptions,
  VolumeInfo,
  VolumeService,
  SandboxService,
} from "../../../domain/index.ts";
import type { MemoryAdmission } from "../sandboxes/admission/memory-admission.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { AdmittedWork } from "./admitted-work.ts";

export interface HostLoad {
  readonly cpuCount: number;
  readonly memoryBytes: number;
  /** The load average of the last minute. Absent if the host has none. */
  readonly busyCpus?: () => number;
}

export interface LocalStartDeps {
  readonly local: Pick<SandboxService, "run">;
  readonly volumes: Pick<VolumeService, "create">;
  readonly admitted: AdmittedWork;
  readonly sandboxes: Pick<Sandboxes, "tokens" | "countVcpus">;
  readonly memory: Pick<MemoryAdmission, "free" | "reclaimable" | "expectedBytes">;
  readonly host: HostLoad;
}

export class LocalStarts {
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
    const { local, sandboxes } = this.#deps;
    const sandbox = await this.#deps.admitted.admit("sandboxes", () => local.run(request, context));
    if (isMonitored === true) for (const listener of this.#listeners) listener(sandbox);
    if (withTokens !== true) return sandbox;
    const { envd, traffic } = await sandboxes.tokens(sandbox.sandbox_id, context.caller ?? context);
    return { ...sandbox, envd_token: envd, traffic_token: traffic };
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
