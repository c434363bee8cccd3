/** Starts sandboxes and creates volumes here for any node's scheduler, and reports the load. */
import {
  AppError,
  type CallContext,
  type CreateVolumeRequest,
  type NodeLoad,
  type RunSandboxRequest,
  type SandboxInfo,
  type StartOptions,
  type VolumeInfo,
  type VolumeService,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { MemoryAdmission } from "../sandboxes/admission/memory-admission.ts";
import type { LocalSandboxService } from "../sandboxes/sandbox-service.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";

export interface HostLoad {
  readonly cpuCount: number;
  readonly memoryBytes: number;
  /** The load average of the last minute. Absent if the host has none. */
  readonly busyCpus?: () => number;
}

export interface LocalStartDeps extends NodeDeps<"nodeId"> {
  readonly local: Pick<LocalSandboxService, "run">;
  readonly volumes: Pick<VolumeService, "create">;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
  readonly sandboxes: Pick<Sandboxes, "tokens" | "countVcpus">;
  readonly memory: Pick<MemoryAdmission, "free" | "reclaimable" | "expectedBytes">;
  readonly host: HostLoad;
  readonly isDrained: () => boolean;
}

export class LocalStarts {
  readonly #deps: LocalStartDeps;
  readonly #listeners = new Set<(sandbox: SandboxInfo) => void>();
  #pending = 0;

  constructor(deps: LocalStartDeps) {
    this.#deps = deps;
  }

  /** Admitted work that has not ended. Its sandboxes or volumes may be in no list yet. */
  get pending(): number {
    return this.#pending;
  }

  /**
   * Runs work that adds sandboxes or volumes to this node. The scheduling node may not have heard
   * of a drain yet, so this node has the last word.
   * @param options.despiteDrain for a temporary guest, or a volume that a sandbox here needs
   * @throws AppError daemon_draining, no_capacity
   */
  async admit<T>(
    what: "sandboxes" | "volumes",
    work: () => Promise<T>,
    { despiteDrain = false } = {},
  ): Promise<T> {
    const { nodeId, isDrained, refuseWhenDraining } = this.#deps;
    refuseWhenDraining();
    if (isDrained() && !despiteDrain) {
      throw new AppError("no_capacity", `node ${nodeId} is drained, and takes no new ${what}`);
    }
    this.#pending++;
    try {
      return await work();
    } finally {
      this.#pending--;
    }
  }

  /** @throws AppError as `admit` and `LocalSandboxService.run` */
  async start(
    request: RunSandboxRequest,
    context: CallContext,
    { withTokens, isMonitored }: StartOptions,
  ): Promise<SandboxInfo> {
    const { local, sandboxes } = this.#deps;
    const sandbox = await this.admit("sandboxes", () => local.run(request, context));
    if (isMonitored === true) for (const listener of this.#listeners) listener(sandbox);
    if (withTokens !== true) return sandbox;
    const { envd, traffic } = await sandboxes.tokens(sandbox.sandbox_id, context.caller ?? context);
    return { ...sandbox, envd_token: envd, traffic_token: traffic };
  }

  /** @throws AppError as `admit` and `VolumeService.create` */
  createVolume(request: CreateVolumeRequest, context: CallContext): Promise<VolumeInfo> {
    return this.admit("volumes", () => this.#deps.volumes.create(request, context));
  }

  onMonitoredStart(listener: (sandbox: SandboxInfo) => void): void {
    this.#listeners.add(listener);
  }

  async load(templateId: string): Promise<NodeLoad> {
    const { sandboxes, memory, host } = this.#deps;
    // Counted before anything is awaited: the scheduler adds the starts that it sends from now on.
    const starting = this.#pending;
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
