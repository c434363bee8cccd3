/**
 * Suspends the sandboxes that write into the node's reserve, until there is space again. Stops the
 * builds and boots that do so, and the guests that write beyond their project's disk quota. Only a
 * guest's own growth counts against it, so the guests that write little keep running. An idle node
 * only reads its free space, once a second.
 */
import {
  AppError,
  ChangeMirror,
  formatBytes,
  isBuildGuest,
  type DriverDisks,
  type WritingGuest,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import { QuotaExcess, type QuotaExcessDeps } from "./quota-excess.ts";
import { guestReserveBytes } from "./space.ts";

const MIB = 1024 ** 2;
const PERIOD_MS = 1_000;
/** The period while a guest writes, and a limit is less than `NEAR_BYTES` away. */
const SHORT_PERIOD_MS = 100;
const NEAR_BYTES = 2_048 * MIB;
/** Guests write in bursts, so the short period lasts this long after a write. */
const SHORT_PERIOD_DURATION_MS = 3_000;
/** Guests are measured when the free space has changed by this much. */
const CHANGE_BYTES = MIB;
/** Guests are also measured after this time, because a deletion can hide their writes. */
const MAX_AGE_MS = 10_000;
/** In the reserve a guest may write this part of what is still free, and at least the minimum. */
const RESERVE_ALLOWANCE = { share: 1 / 8, minBytes: 4 * MIB } as const;
/** A waiting guest that its user stops may write as much as it leaves free, and then waits again. */
const STOPPING_SHARE = 1;
/** A guest that is being stopped may flush this part of the free space, and at most the maximum. */
const FLUSH_ALLOWANCE = { share: 1 / 2, maxBytes: 256 * MIB } as const;
const RELIEF_PERIOD_MS = 5_000;

/** A file system to which guests write. */
export interface GuestFileSystem {
  readonly hasDisks: boolean;
  readonly hasVolumes: boolean;
  readonly freeBytes: number;
  readonly totalBytes: number;
}

export interface GuardDeps
  extends NodeDeps<"nodeId" | "clock" | "log" | "queues">, QuotaExcessDeps {
  readonly disks: Pick<DriverDisks, "takeGuestChanges" | "stop" | "suspend" | "resume">;
  /** Reads the file systems, always in the same order. */
  readonly readFileSystems: () => Promise<readonly GuestFileSystem[]>;
  /** Removes caches and unneeded files, if the disk is nearly full. */
  readonly relieve: () => Promise<void>;
}

interface Followed {
  guest: WritingGuest;
  /** For each file system, what the guest has written since its reserve was reached. */
  readonly inReserve: number[];
  /** The part of the free space that the guest may write there. */
  share: number;
  /** The driver is suspending or resuming the guest. */
  isChanging?: boolean;
  /** Present from the moment when the guest is being stopped. */
  flush?: { readonly abort: AbortController; leftBytes: number };
}

const bytesOn = ({ hasDisks, hasVolumes }: GuestFileSystem, guest: WritingGuest | undefined) =>
  (hasDisks ? (guest?.diskBytes ?? 0) : 0) + (hasVolumes ? (guest?.volumeBytes ?? 0) : 0);

const aboveReserve = ({ freeBytes, totalBytes }: GuestFileSystem): number =>
  freeBytes - guestReserveBytes(totalBytes);

export class DiskGuard {
  readonly queue: WorkQueue;
  readonly #deps: GuardDeps;
  readonly #quotaExcess: QuotaExcess;
  readonly #guests = new ChangeMirror<WritingGuest>();
  #followed = new Map<string, Followed>();
  #last = { at: -Infinity, fileSystems: [] as readonly GuestFileSystem[] };
  #shortPeriodUntil = -Infinity;
  #relievedAt = -Infinity;

  constructor(deps: GuardDeps) {
    this.#deps = deps;
    this.#quotaExcess = new QuotaExcess(deps, (key, reason) => this.#stop(key, reason));
    this.queue = deps.queues.create({
      name: "guest-disks",
      resyncMs: PERIOD_MS,
      retry: { firstMs: PERIOD_MS, maxMs: PERIOD_MS },
      list: () => [""],
      run: async () => {
        await this.#check();
        if (deps.clock.monotonic() < this.#shortPeriodUntil) this.queue.addAfter(SHORT_PERIOD_MS);
      },
    });
  }

  async #check(): Promise<void> {
    const { clock, disks, readFileSystems } = this.#deps;
    const fileSystems = await readFileSystems();
    const at = clock.monotonic();
    const hasChanged = fileSystems.some(
      ({ freeBytes }, index) =>
        Math.abs(freeBytes - (this.#last.fileSystems[index]?.freeBytes ?? 0)) >= CHANGE_BYTES,
    );
    if (!hasChanged && at - this.#last.at < MAX_AGE_MS) return;
    const guests = [...(await this.#guests.read(disks.takeGuestChanges)).values()];
    const before = this.#followed;
    this.#last = { at, fileSystems };
    this.#followed = new Map();
    let writtenBytes = 0;
    for (const guest of guests) writtenBytes += this.#follow(guest, before.get(guest.key));
    const quotaLeft = this.#quotaExcess.check(guests);
    if (guests.some(({ isWaiting }) => isWaiting === true)) this.#relieve();
    if (writtenBytes < CHANGE_BYTES) return;
    const spaceLeft = Math.min(...fileSystems.map(aboveReserve));
    if (Math.min(quotaLeft, spaceLeft) < NEAR_BYTES)
      this.#shortPeriodUntil = at + SHORT_PERIOD_DURATION_MS;
    if (spaceLeft < NEAR_BYTES) this.#relieve();
  }

  /** @returns the bytes that the guest has written since the last check */
  #follow(guest: WritingGuest, known: Followed | undefined): number {
    const earlier = known?.guest;
    const followed = known ?? { guest, inReserve: [], share: RESERVE_ALLOWANCE.share };
    const { inReserve, flush } = followed;
    followed.guest = guest;
    this.#followed.set(guest.key, followed);
    // Only a stop resumes a guest before there is space.
    if (earlier?.isWaiting === true && guest.isWaiting !== true && inReserve.some(Boolean)) {
      inReserve.fill(0);
      followed.share = STOPPING_SHARE;
    }
    let writtenBytes = 0;
    for (const [index, fileSystem] of this.#last.fileSystems.entries()) {
      const growth = bytesOn(fileSystem, guest) - bytesOn(fileSystem, earlier);
      const usedOfReserve = -aboveReserve(fileSystem);
      const bytes = Math.max(0, Math.min((inReserve[index] ?? 0) + growth, usedOfReserve));
      inReserve[index] = bytes;
      if (growth <= 0) continue;
      writtenBytes += growth;
      if (bytes > Math.max(RESERVE_ALLOWANCE.minBytes, fileSystem.freeBytes * followed.share))
        this.#keepFromReserve(followed, bytes, fileSystem);
    }
    const { sandboxId, isWaiting = false } = guest;
    if (isWaiting && sandboxId !== undefined && !inReserve.some(Boolean)) {
      followed.share = RESERVE_ALLOWANCE.share;
      this.#change(followed, "a guest continues, because the disk has space again", () =>
        this.#deps.disks.resume(sandboxId),
      );
    }
    if (flush !== undefined && (flush.leftBytes -= writtenBytes) < 0) flush.abort.abort();
    return writtenBytes;
  }

  #keepFromReserve(followed: Followed, bytes: number, { freeBytes }: GuestFileSystem): void {
    const { nodeId, disks } = this.#deps;
    const { key, sandboxId, isBoot, isSuspended, isWaiting = false } = followed.guest;
    const toError = (effect: string, remedy = "") => {
      const message =
        `${effect} because the disk of node ${nodeId} is nearly full: ` +
        `it wrote ${formatBytes(bytes)} into the reserve, and ${formatBytes(freeBytes)} are free`;
      const hint = `free space on the node; \`templatecenter storage\` names its largest users${remedy}`;
      return new AppError("disk_space_low", message, { meta: { node_id: nodeId, hint } });
    };
    // A build or a boot can be repeated, and its failure frees what it has written.
    if (isBoot || sandboxId === undefined || isBuildGuest(sandboxId))
      return this.#stop(key, toError("the guest was stopped"));
    if (isSuspended || isWaiting || followed.flush !== undefined) return;
    const reason = toError(
      "its guest waits for space",
      ". To delete the sandbox's own files, stop it, and start it with --idle",
    );
    this.#change(followed, "a guest writes into the reserve, and waits for space", () =>
      disks.suspend(key, reason),
    );
  }

  /** The next check sees the result, and repeats a change that has failed. */
  #change(followed: Followed, message: string, change: () => Promise<void>): void {
    const { log } = this.#deps;
    const fields = { sandbox_id: followed.guest.sandboxId };
    if (followed.isChanging === true) return;
    followed.isChanging = true;
    void change()
      .then(
        () => log.warn(message, fields),
        (err: unknown) => log.warn("a guest could not be suspended or resumed", { ...fields, err }),
      )
      .finally(() => {
        followed.isChanging = false;
        this.#last.at = -Infinity;
      });
  }

  #stop(key: string, reason: AppError): void {
    const { disks, log } = this.#deps;
    const followed = this.#followed.get(key);
    // A suspended guest takes no more space, and a stop would lose what it has not written yet.
    if (followed === undefined || followed.flush !== undefined || followed.guest.isSuspended)
      return;
    const freeBytes = Math.min(...this.#last.fileSystems.map((system) => system.freeBytes));
    const leftBytes = Math.min(FLUSH_ALLOWANCE.maxBytes, freeBytes * FLUSH_ALLOWANCE.share);
    const abort = new AbortController();
    followed.flush = { abort, leftBytes };
    const { sandboxId: sandbox_id, templateId: template_id } = followed.guest;
    const fields = { sandbox_id, template_id };
    log.warn("a guest writes too much, and is stopped", { ...fields, reason: reason.message });
    disks.stop(key, reason, { signal: abort.signal }).catch((err: unknown) => {
      log.warn("a guest could not be stopped yet", { ...fields, err });
      delete followed.flush;
    });
  }

  #relieve(): void {
    const { clock, relieve, log } = this.#deps;
    if (clock.monotonic() - this.#relievedAt < RELIEF_PERIOD_MS) return;
    this.#relievedAt = clock.monotonic();
    relieve().catch((err: unknown) => log.warn("no disk space could be freed", { err }));
  }
}
