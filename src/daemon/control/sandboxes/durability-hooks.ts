/** The points in a durable sandbox's life at which control/durability has a say. */
import { AppError, type SandboxInfo } from "../../../domain/index.ts";

export interface DurabilityHooks {
  /** @throws AppError driver_unsupported, not_clustered */
  assertPossible(): void;
  /** Call this before a guest without a process runs again. @throws AppError fenced, no_quorum */
  beforeRun(info: SandboxInfo): Promise<void>;
  /** @throws AppError fenced, no_quorum */
  beforeDelete(info: SandboxInfo): Promise<void>;
  /** Reports whether another holder has the state of a sandbox without a process. */
  isSaved(info: SandboxInfo): boolean;
  /** Copies a paused sandbox, whose lock the caller holds. @throws AppError not_durable, fenced */
  save(info: SandboxInfo, signal: AbortSignal): Promise<void>;
  describe(info: SandboxInfo): SandboxInfo["checkpoint"];
  /** Says why the sandbox gets no new checkpoint, if its project's quota is the reason. */
  findRefusal(info: SandboxInfo): string | undefined;
}

/** Calls the hooks for durable sandboxes only. */
export class SandboxDurability {
  #hooks: DurabilityHooks | undefined;

  attach(hooks: DurabilityHooks): void {
    this.#hooks = hooks;
  }

  /** Returns undefined for a sandbox that is not durable. */
  of({ durable }: Pick<SandboxInfo, "durable">): DurabilityHooks | undefined {
    if (durable !== true) return undefined;
    if (this.#hooks !== undefined) return this.#hooks;
    throw new AppError("driver_unsupported", "this node has no durable sandboxes");
  }

  /** Adds the latest checkpoint, or why there is no new one. No row has either. */
  withCheckpoint(info: SandboxInfo): SandboxInfo {
    if (info.durable !== true) return info;
    const [checkpoint, warning] = [this.#hooks?.describe(info), this.#hooks?.findRefusal(info)];
    return { ...info, ...(checkpoint && { checkpoint }), ...(warning && { warning }) };
  }
}
