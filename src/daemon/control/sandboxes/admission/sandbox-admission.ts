/** Admits sandboxes to run or to pause: by their project's quota, and by this node's memory. */
import {
  assertLifetimeLeft,
  originSnapshotId,
  findRefusal,
  sumAmounts,
  type Quota,
  type SandboxInfo,
  type SandboxState,
} from "../../../../domain/index.ts";
import type { Claim } from "../../quotas/claims.ts";
import { restingHolding, runningHolding } from "../../quotas/holdings.ts";
import { NO_CLAIM, type Quotas } from "../../quotas/quotas.ts";
import type { MemoryAdmission, MemoryReservation } from "./memory-admission.ts";
import type { Sandbox } from "../state/sandbox.ts";

interface AdmissionDeps {
  /** Absent where there are no projects. */
  readonly quotas?: Pick<Quotas, "claim" | "limits" | "measureFreeDisk">;
  readonly memory: Pick<MemoryAdmission, "reserve" | "releaseShare" | "assertHolds">;
}

const MIB = 1_048_576;
/** Stopped sandboxes start until the disk limit is exceeded by both that limit and this much. */
const MIN_RESTART_EXCESS_BYTES = 1_024 * MIB;
/** Beyond that, a sandbox starts without its command, until it has grown by this much. */
const MAX_IDLE_GROWTH_BYTES = 128 * MIB;
/** The states that follow the end of a sandbox's process on this node. */
const AFTER_PROCESS = new Set<SandboxState["kind"]>([
  "asleep",
  "paused",
  "stopped",
  "left",
  "deleted",
]);

/** The key under which memory use is learned. It has the size, because larger guests use more. */
export const sizedOrigin = (info: SandboxInfo): string =>
  `${originSnapshotId(info)} ${info.memory_mib ?? 0}`;

export class SandboxAdmission {
  readonly #deps: AdmissionDeps;
  /** The size of each sandbox at its first start far above the quota. */
  readonly #sizesAboveQuota = new WeakMap<Sandbox, number>();

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
  }

  limits = ({ project }: Pick<SandboxInfo, "project">): Quota =>
    this.#deps.quotas?.limits(project) ?? {};

  /**
   * Call this before sandboxes begin to run, for the first time or again. Call `started` only when
   * their rows say so, or in the same turn.
   * @param copies further sandboxes of the same project and size
   * @throws AppError quota_exceeded, no_capacity
   */
  async reserve(info: SandboxInfo, ...copies: SandboxInfo[]): Promise<MemoryReservation> {
    const { quotas, memory } = this.#deps;
    assertLifetimeLeft(info, this.limits(info));
    const all = [info, ...copies];
    // A project that is above its disk limit gets no new sandboxes. It may resume and start those
    // that it has, in order to delete files in them.
    const disk = info.status === "STARTING" ? [restingHolding(info, 0)] : [];
    const demand = { holdings: [...all.map(runningHolding), ...disk], starts: all.length };
    // The quota does not apply after a reboot of the host, without which the sandbox would still
    // run.
    const isExempt = info.shutdown_pause !== undefined;
    const claim = (isExempt ? undefined : await quotas?.claim(info.project, demand)) ?? NO_CLAIM;
    const reservation = await memory
      .reserve(sizedOrigin(info), all.length)
      .catch((error: unknown) => {
        claim.cancel();
        throw error;
      });
    return {
      started(sandboxIds) {
        reservation.started(sandboxIds);
        claim.done();
      },
      release() {
        reservation.release();
        claim.cancel();
      },
    };
  }

  /** Frees the reserved memory of a sandbox whose process has ended soon after its start. */
  noteChange({ id, state }: Sandbox): void {
    if (AFTER_PROCESS.has(state.kind)) this.#deps.memory.releaseShare(id);
  }

  /**
   * Call this before a running sandbox gets another size.
   * @throws AppError quota_exceeded, size_unavailable, no_capacity
   */
  async reserveGrowth(before: SandboxInfo, resized: SandboxInfo): Promise<Claim> {
    const { quotas, memory } = this.#deps;
    const { key, amounts: now } = runningHolding(before);
    const { amounts: wanted } = runningHolding(resized);
    // A project that is above one limit may still shrink, or grow in the other resource.
    const grown = (["cpus", "memory_mib"] as const).filter(
      (name) => (wanted[name] ?? 0) > (now[name] ?? 0),
    );
    const amounts = Object.fromEntries(grown.map((name) => [name, wanted[name]]));
    if (grown.includes("memory_mib")) {
      memory.assertHolds((resized.memory_mib ?? 0) * MIB);
      // The growth is refused if the node lacks the memory to start a sandbox of the new size.
      (await memory.reserve(sizedOrigin(resized))).release();
    }
    return (await quotas?.claim(before.project, { holdings: [{ key, amounts }] })) ?? NO_CLAIM;
  }

  /**
   * Call this before a stopped sandbox starts. Each start lets a guest write a little more above
   * its quota, so repeated starts need a limit.
   * @param isIdle the sandbox starts without its command, as for deleting files
   * @throws AppError quota_exceeded
   */
  async assertMayRestart(sandbox: Sandbox, isIdle: boolean): Promise<void> {
    const { quotas } = this.#deps;
    const { project } = sandbox.info;
    const limit = this.limits({ project }).max_disk_bytes ?? undefined;
    if (quotas === undefined || project === undefined || limit === undefined) return;
    const freeBytes = await quotas.measureFreeDisk(project);
    if (-freeBytes <= Math.max(limit, MIN_RESTART_EXCESS_BYTES))
      return void this.#sizesAboveQuota.delete(sandbox);
    if (isIdle) {
      const bytes = (await sandbox.measureDisk()) ?? 0;
      const firstBytes = this.#sizesAboveQuota.get(sandbox) ?? bytes;
      this.#sizesAboveQuota.set(sandbox, firstBytes);
      if (bytes - firstBytes <= MAX_IDLE_GROWTH_BYTES) return;
    }
    const used = sumAmounts([{ disk_bytes: limit - freeBytes }]);
    const quota = { max_disk_bytes: limit };
    const refusal = findRefusal({ project, quota, used, requested: { disk_bytes: 0 } });
    if (refusal !== undefined) throw refusal;
  }

  /**
   * Call this before a pause or a sleep.
   * @param savedBytes the most that its saved memory and disk can take
   * @throws AppError quota_exceeded
   */
  async claimPause(sandbox: Sandbox, savedBytes: number): Promise<Claim> {
    const { quotas } = this.#deps;
    const { info } = sandbox;
    if (quotas === undefined || typeof this.limits(info).max_disk_bytes !== "number")
      return NO_CLAIM;
    const bytes = Math.max(savedBytes, (await sandbox.measureDisk()) ?? 0);
    return quotas.claim(info.project, { holdings: [restingHolding(info, bytes)] });
  }
}
