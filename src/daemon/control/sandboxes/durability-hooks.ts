/** The calls by which control/ownership takes part in the operations on a durable sandbox. */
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
  /** Warns if the quota refuses new checkpoints, or if no other node could continue the sandbox. */
  listWarnings(info: SandboxInfo): string[];
}

/** Calls the hooks for durable sandboxes only. */
export class SandboxDurability {
  readonly #getHooks: (() => DurabilityHooks) | undefined;

  constructor(getHooks?: () => DurabilityHooks) {
    this.#getHooks = getHooks;
  }

  /** Returns undefined for a sandbox that is not durable. */
  of({ durable }: Pick<SandboxInfo, "durable">): DurabilityHooks | undefined {
    if (durable !== true) return undefined;
    if (this.#getHooks !== undefined) return this.#getHooks();
    throw new AppError("driver_unsupported", "this node has no durable sandboxes");
  }

  /** Adds the latest checkpoint and the warnings about durability, which the row does not store. */
  describe(info: SandboxInfo): SandboxInfo {
    if (info.durable !== true) return info;
    const checkpoint = this.#getHooks?.().describe(info);
    const warning = [info.warning ?? [], this.#getHooks?.().listWarnings(info) ?? []]
      .flat()
      .join("; ");
    return { ...info, ...(checkpoint && { checkpoint }), ...(warning && { warning }) };
  }
}
