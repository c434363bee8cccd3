/**
 * Decides when this node's durable sandboxes are saved: before a pause is acknowledged, after they
 * have fallen asleep or stopped, at their intervals while they run, and when a holder has gone.
 */
import {
  AppError,
  assertCapability,
  errorText,
  isAppError,
  listNeededKeys,
  timestampNow,
  toGuestSpec,
  unsupportedError,
  volumeKey,
  withoutUndefined,
  hasProcess,
  templateScope,
  whyBoundToNode,
  type ExportOptions,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { estimateSave, toSaveSize } from "../../disk/space.ts";
import type { MoveSubject } from "../moves/move-rpc.ts";
import { identifySandbox, readSandboxSubject, sandboxRecordId } from "../moves/move-subject.ts";
import type { Claim } from "../../quotas/claims.ts";
import { checkpointHolding } from "../../quotas/holdings.ts";
import type { DurabilityHooks } from "../../sandboxes/durability-hooks.ts";
import { volumeUsers } from "../../volumes/volume-use.ts";
import type { WorkKind } from "../../../../system/work/work-queue.ts";
import type { Copies } from "./copies.ts";
import type { CopyDeps } from "./deps.ts";
import { findOwnSandbox } from "./own-subjects.ts";

/** Other nodes that hold a sandbox's checkpoint. */
const COPIES = 1;
/** A resting sandbox whose disk has shrunk by this much is saved again, which frees its quota. */
const MIN_FREED_BYTES = 8 * 1_048_576;

/**
 * The checkpoint of a stopped sandbox with volumes is never current, because other sandboxes may
 * change those volumes.
 */
const staysCurrent = ({ sandbox, volumes }: MoveSubject): boolean =>
  sandbox !== undefined &&
  !hasProcess(sandbox.info) &&
  (sandbox.info.status !== "STOPPED" || volumes.length === 0);

/**
 * The checkpoint of a stopped sandbox leaves out volumes that have copies of their own, because
 * those copies may become newer than the checkpoint.
 */
function readSubject(deps: CopyDeps, id: string): MoveSubject {
  const subject = readSandboxSubject(deps, id);
  if (subject.sandbox?.info.status !== "STOPPED") return subject;
  return { ...subject, volumes: subject.volumes.filter(({ copies }) => copies === undefined) };
}

export class DurableSandboxes implements WorkKind, DurabilityHooks {
  readonly name = "durable-sandboxes";
  readonly #deps: CopyDeps;
  readonly #copies: Copies;
  /** Why the quota has refused the last checkpoint, by record id. */
  readonly #refusals = new Map<string, string>();

  constructor(deps: CopyDeps, copies: Copies) {
    this.#deps = deps;
    this.#copies = copies;
  }

  assertPossible(): void {
    const { driver, members, externalHolders } = this.#deps;
    assertCapability(driver, "move");
    if (members.others().length > 0 || externalHolders().length > 0) return;
    const what = "a durable sandbox needs another node for its copies, and this one is alone";
    const hint = "join a second node, or start it with --no-durable (durable: false)";
    throw new AppError("not_clustered", what, { meta: { hint } });
  }

  beforeRun = (info: SandboxInfo): Promise<void> =>
    this.#copies.beforeChange(identifySandbox(info));
  beforeDelete = (info: SandboxInfo): Promise<void> => this.#copies.drop(identifySandbox(info));

  describe(info: SandboxInfo): SandboxInfo["checkpoint"] {
    const mark = this.#copies.find(sandboxRecordId(info));
    if (mark === undefined) return undefined;
    const { taken_at, is_current, holders, size_bytes } = mark;
    return withoutUndefined({ taken_at, is_current, holders, size_bytes });
  }

  listWarnings(info: SandboxInfo): string[] {
    const { records, nodes } = this.#deps;
    const scope = templateScope(records.get("template", info.template_id));
    const why = whyBoundToNode(info, scope, () => nodes.all());
    const bound = why && `it is durable, but cannot continue on another node: ${why}`;
    return [this.#refusals.get(sandboxRecordId(info)), bound, this.#warnOfServed(info)].filter(
      (problem) => problem !== undefined,
    );
  }

  /** A checkpoint has only the volumes whose disks the sandbox has. */
  #warnOfServed(info: SandboxInfo): string | undefined {
    if (info.mounts === undefined || info.status === "STOPPED" || info.main?.pending === true)
      return undefined;
    const unsaved = listNeededKeys(info).filter(
      (key) =>
        volumeUsers([info], key).length === 0 &&
        this.#deps.inventory.findVolumes(key).every(({ copies }) => copies === undefined),
    );
    if (unsaved.length === 0) return undefined;
    return `its checkpoints lack the volumes that are served to it (${unsaved.join(", ")}): give those volumes copies`;
  }

  isSaved(info: SandboxInfo): boolean {
    const mark = this.#copies.find(sandboxRecordId(info));
    return mark?.is_current === true && mark.holders.some((id) => id !== this.#deps.nodes.self);
  }

  async save({ sandbox_id: id }: SandboxInfo, signal: AbortSignal): Promise<void> {
    try {
      await (
        await this.#begin(id, signal)
      ).saved;
    } catch (error) {
      signal.throwIfAborted();
      if (isAppError(error, "fenced")) throw error;
      const what = `sandbox ${id} is paused, but only on ${this.#deps.nodes.self} so far`;
      const hint = "the node keeps trying; repeat the pause to wait for the copy";
      throw new AppError("not_durable", `${what}: ${errorText(error)}`, { meta: { hint } });
    }
  }

  list = (): string[] =>
    this.#deps.sandboxes.list().flatMap((info) => (info.durable ? sandboxRecordId(info) : []));

  isDue(recordId: string): boolean {
    const isDue = this.#needsSave(recordId);
    if (!isDue) this.#refusals.delete(recordId);
    return isDue;
  }

  #needsSave(recordId: string): boolean {
    const { inventory, owners, clock } = this.#deps;
    const info = findOwnSandbox(this.#deps, recordId);
    if (info?.durable !== true || owners.isBusy(recordId)) return false;
    const { epoch = 0, saved: mark } = inventory.saved.get(recordId) ?? {};
    if (epoch > (info.move_count ?? 0)) return false;
    let subject;
    try {
      subject = readSubject(this.#deps, info.sandbox_id);
    } catch {
      // The sandbox is starting, or cannot be used at the moment.
      return false;
    }
    if (subject.volumes.map(volumeKey).some(this.#deps.volumes.isHeld)) return false;
    const needsRepair = () => this.#copies.needsRepair(subject, COPIES);
    if (!hasProcess(info)) {
      const isOutdated =
        mark?.is_current !== staysCurrent(subject) || !this.#copies.hasRows(subject);
      const diskBytes = this.#deps.sandboxes.findDiskBytes(info.sandbox_id) ?? Infinity;
      const hasShrunk = (mark?.size_bytes ?? 0) - diskBytes >= MIN_FREED_BYTES;
      return isOutdated || hasShrunk || needsRepair();
    }

    const ageMs = clock.now() - Date.parse(mark?.taken_at ?? info.created_at);
    if (ageMs >= (info.checkpoint_every_s ?? Infinity) * 1_000) return true;
    // The files of the earlier checkpoint are gone, so only a new one can replace a lost copy.
    return mark !== undefined && needsRepair();
  }

  async run(recordId: string): Promise<void> {
    const id = findOwnSandbox(this.#deps, recordId)?.sandbox_id;
    if (id === undefined) return;
    const begin = async () =>
      this.isDue(recordId) ? this.#begin(id, this.#deps.closing) : undefined;
    try {
      // A resume does not wait for the transfer, but aborts it.
      await (
        await this.#deps.sandboxes.handOver.lock(id, begin)
      )?.saved;
    } catch (error) {
      // An exceeded quota is no failure of the node. The sandbox gets a warning, and the work stays
      // due.
      if (!isAppError(error, "quota_exceeded")) throw error;
    }
  }

  /** The caller holds the sandbox's lock until this has resolved. */
  async #begin(id: string, signal: AbortSignal): Promise<{ readonly saved: Promise<unknown> }> {
    const { driver, sandboxes, clock } = this.#deps;
    const subject = readSubject(this.#deps, id);
    const { sandbox } = subject;
    if (sandbox === undefined) throw new AppError("internal", `sandbox ${id} has no row`);
    const isRunning = hasProcess(sandbox.info);
    const { bytes, newBytes } = isRunning
      ? await estimateSave(driver, id, toGuestSpec(sandbox.spec))
      : toSaveSize(await sandboxes.measureDisk(sandbox.info));
    const claim = await this.#claim(sandbox.info, bytes);
    const takenAt = timestampNow(clock);
    const exported = await this.#export(id, isRunning ? newBytes : undefined, { signal }).catch(
      (error: unknown) => {
        claim.cancel();
        throw error;
      },
    );
    const diskBytes = isRunning && driver.measureSave === undefined ? undefined : bytes;
    const order = { subject, exported, takenAt, diskBytes, signal, copies: COPIES };
    const saving = this.#copies.save({ ...order, isCurrent: staysCurrent(subject) });
    // After the save, the quota counts the checkpoint by its owner record instead of the claim.
    const saved = saving.finally(() => claim.done()).finally(() => exported.release());
    // This prevents an unhandled rejection: the caller awaits the save only after it has left the
    // lock.
    saved.catch(() => undefined);
    return { saved };
  }

  /** A checkpoint replaces the earlier one, so it needs quota only for its growth. */
  async #claim(info: SandboxInfo, bytes: number): Promise<Claim> {
    const holdings = [checkpointHolding(info.sandbox_id, bytes)];
    try {
      const claim = await this.#deps.quotas.claim(info.project, { holdings });
      this.#refusals.delete(sandboxRecordId(info));
      return claim;
    } catch (error) {
      if (isAppError(error, "quota_exceeded")) {
        this.#refusals.set(sandboxRecordId(info), `it gets no new checkpoint: ${error.message}`);
      }
      throw error;
    }
  }

  /** @param savedBytes the space that a running sandbox needs for its copy; undefined for others */
  async #export(id: string, savedBytes: number | undefined, options: ExportOptions) {
    const { driver, space } = this.#deps;
    if (driver.moves === undefined) throw unsupportedError(driver.name, "move");
    if (savedBytes === undefined) return driver.moves.export(id, options);
    const reservation = await space.reserve(savedBytes, "save");
    return driver.moves
      .checkpoint(id, { ...options, isRepeated: true })
      .finally(() => reservation.release());
  }
}
