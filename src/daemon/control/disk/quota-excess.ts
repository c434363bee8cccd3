/**
 * Counts what each guest writes while its project is above its disk quota. The use of a project is
 * known only by asking all nodes, so the question is repeated as its guests approach the limit.
 */
import { AppError, formatBytes, type Quota, type WritingGuest } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

const MIB = 1024 ** 2;
/** What a guest may write above the quota: enough to delete files, or to shut down in order. */
const ALLOWANCE_BYTES = 32 * MIB;
/** The nodes are asked again after this part of the free quota is written, or the minimum. */
const STEP = { share: 1 / 8, minBytes: 4 * MIB } as const;
/** After this time any write is a reason to ask, because other nodes use the quota too. */
const MAX_AGE_MS = 5_000;

export interface QuotaExcessDeps extends NodeDeps<"clock" | "log"> {
  readonly findProject: (guest: WritingGuest) => string | undefined;
  readonly quotas: {
    limits(project: string): Quota;
    /** Measures what the project takes in the cluster. */
    measureDisk(project: string): Promise<number>;
  };
}

interface Account {
  /** The guest's `diskBytes` at the last question. */
  countedBytes: number;
  aboveQuotaBytes: number;
}

interface ProjectUse {
  readonly limitBytes: number;
  freeBytes: number;
  askedAt: number;
  isAsking: boolean;
}

export class QuotaExcess {
  readonly #deps: QuotaExcessDeps;
  readonly #stop: (key: string, reason: AppError) => void;
  /** By the guest's key. */
  #accounts = new Map<string, Account>();
  #projects = new Map<string, ProjectUse>();

  constructor(deps: QuotaExcessDeps, stop: (key: string, reason: AppError) => void) {
    this.#deps = deps;
    this.#stop = stop;
  }

  /**
   * @param guests all guests of this node
   * @returns the least free quota among the projects whose guests have written
   */
  check(guests: readonly WritingGuest[]): number {
    const { findProject, quotas } = this.#deps;
    const [accounts, projects] = [this.#accounts, this.#projects];
    [this.#accounts, this.#projects] = [new Map<string, Account>(), new Map<string, ProjectUse>()];
    const byProject = new Map<string, WritingGuest[]>();
    for (const guest of guests) {
      const project = findProject(guest);
      if (project === undefined) continue;
      const account = accounts.get(guest.key) ?? { countedBytes: 0, aboveQuotaBytes: 0 };
      this.#accounts.set(guest.key, account);
      const own = byProject.get(project) ?? [];
      own.push(guest);
      byProject.set(project, own);
    }
    let leastBytes = Infinity;
    for (const [project, own] of byProject) {
      const limitBytes = quotas.limits(project).max_disk_bytes ?? Infinity;
      const known = projects.get(project);
      const isKnown = known?.limitBytes === limitBytes;
      const use = isKnown
        ? known
        : { limitBytes, freeBytes: 0, askedAt: -Infinity, isAsking: false };
      this.#projects.set(project, use);
      // What was written under an earlier limit does not count against the new limit.
      if (limitBytes === Infinity || (known !== undefined && !isKnown)) this.#count(own, 0);
      else leastBytes = Math.min(leastBytes, this.#askIfDue(project, use, own));
    }
    return leastBytes;
  }

  /** @returns the project's free quota; infinite if its guests have written nothing */
  #askIfDue(project: string, use: ProjectUse, guests: readonly WritingGuest[]): number {
    const { clock, log } = this.#deps;
    const grownBytes = guests.reduce(
      (sum, { key, diskBytes }) =>
        sum + Math.max(0, diskBytes - (this.#accounts.get(key)?.countedBytes ?? 0)),
      0,
    );
    if (grownBytes === 0) return Infinity;
    const isDue =
      grownBytes >= Math.max(STEP.minBytes, use.freeBytes * STEP.share) ||
      clock.monotonic() - use.askedAt >= MAX_AGE_MS;
    if (isDue && !use.isAsking) {
      Object.assign(use, { isAsking: true, askedAt: clock.monotonic() });
      this.#ask(project, use, guests)
        .catch((err: unknown) =>
          log.warn("a project's disk could not be measured", { project, err }),
        )
        .finally(() => (use.isAsking = false));
    }
    return use.freeBytes - grownBytes;
  }

  async #ask(project: string, use: ProjectUse, guests: readonly WritingGuest[]): Promise<void> {
    // Every node boots a template, so a boot counts only on its own node.
    const bootBytes = guests.reduce((sum, guest) => sum + (guest.isBoot ? guest.diskBytes : 0), 0);
    const usedBytes = (await this.#deps.quotas.measureDisk(project)) + bootBytes;
    if (this.#projects.get(project) !== use) return;
    use.freeBytes = use.limitBytes - usedBytes;
    for (const { key } of this.#count(guests, Math.max(0, -use.freeBytes))) {
      this.#stop(key, quotaError(project, use.limitBytes, usedBytes));
    }
  }

  /** Counts what the guests wrote above the quota. @returns those beyond their allowance */
  #count(guests: readonly WritingGuest[], excessBytes: number): WritingGuest[] {
    return guests.filter(({ key, diskBytes }) => {
      const account = this.#accounts.get(key);
      if (account === undefined) return false;
      const bytes = account.aboveQuotaBytes + diskBytes - account.countedBytes;
      account.aboveQuotaBytes = Math.max(0, Math.min(bytes, excessBytes));
      account.countedBytes = diskBytes;
      return account.aboveQuotaBytes > ALLOWANCE_BYTES;
    });
  }
}

function quotaError(project: string, limit: number, used: number): AppError {
  const message =
    `the guest was stopped because it wrote beyond the disk quota: project ${project} may have ` +
    `${formatBytes(limit)} (max_disk_bytes), and had ${formatBytes(used)}`;
  const hint = "delete files or objects of the project, or ask for a higher limit";
  const meta = { project, quota: "max_disk_bytes", limit, used, requested: 0, hint };
  return new AppError("quota_exceeded", message, { meta });
}
