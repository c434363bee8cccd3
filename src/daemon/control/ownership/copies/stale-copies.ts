/**
 * Compares this node's sandboxes and volumes with their owner records. If another node has taken a
 * subject over, the local copy is removed when it equals the checkpoint. Otherwise its guest is
 * ended, and the copy is kept under another name. If this node has lost a subject that it owns, it
 * gives the subject up, so that another node takes it over. A subject that was deleted in this
 * node's absence is removed.
 */
import {
  NO_OWNER,
  hasProcess,
  isSandboxSummary,
  sandboxKeys,
  volumeKey,
  type OwnerRecord,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { sandboxRecordId, volumeRecordId } from "../moves/move-subject.ts";
import type { StoredVolume } from "../../volumes/volume-record.ts";
import { assertUnused, volumeUsers } from "../../volumes/volume-use.ts";
import type { WorkKind } from "../../../../system/work/work-queue.ts";
import type { CopyDeps } from "./deps.ts";
import { findOwnSandbox, findOwnVolume } from "./own-subjects.ts";
import { isNeededHere, removeOwnVolume, setSandboxAside, setVolumeAside } from "./set-aside.ts";

const toSuffix = ({ move_count = 0 }: SandboxInfo | StoredVolume): string => `-stale-${move_count}`;

/** A node that was a cluster of its own for a while may have run a sandbox without the record. */
function hasRunSince(own: SandboxInfo | StoredVolume, at: string): boolean {
  if (!("sandbox_id" in own)) return false;
  const restsSince = own.paused_at ?? own.asleep_since ?? own.end?.at;
  return restsSince === undefined || restsSince > at;
}

export class StaleCopies implements WorkKind {
  readonly name = "stale-copies";
  readonly #deps: CopyDeps;

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  *list(): Generator<string> {
    const { sandboxes, volumes, inventory, nodes } = this.#deps;
    for (const info of sandboxes.list()) if (info.durable === true) yield sandboxRecordId(info);
    yield* volumes.list().map(volumeRecordId);
    yield* inventory.saved.listSuperseding();
    for (const [id, { node_id }] of inventory.saved.list()) if (node_id === nodes.self) yield id;
  }

  isDue(recordId: string): boolean {
    const { inventory, owners } = this.#deps;
    const record = inventory.saved.get(recordId);
    if (record === undefined || owners.isBusy(recordId)) return false;
    const own = findOwnSandbox(this.#deps, recordId) ?? findOwnVolume(this.#deps, recordId);
    if (own === undefined) return this.#isLost(recordId, record);
    if (this.#judge(recordId, own) === undefined) return false;
    // A volume that a sandbox has is handled together with that sandbox.
    if ("sandbox_id" in own) return true;
    if (record.deleted_by !== undefined) return !isNeededHere(this.#deps, own);
    const lasting = this.#deps.sandboxes.list().filter(({ purpose }) => purpose === undefined);
    return volumeUsers(lasting, volumeKey(own)).length === 0;
  }

  async run(recordId: string): Promise<void> {
    const { owners, sandboxes, diskHolders } = this.#deps;
    const id = findOwnSandbox(this.#deps, recordId)?.sandbox_id;
    if (id !== undefined) return sandboxes.handOver.lock(id, () => this.#endSandbox(recordId));
    const volume = findOwnVolume(this.#deps, recordId);
    // A temporary guest would go on serving the outdated copy.
    if (volume !== undefined)
      return diskHolders.withDisksFree([volumeKey(volume)], () =>
        this.#endVolume(recordId, volume),
      );
    await owners.update(recordId, (now) =>
      now && this.#isLost(recordId, now) ? { ...now, node_id: NO_OWNER } : undefined,
    );
  }

  /**
   * A deleted subject is not lost, because its deletion drops the checkpoint first. Neither is a
   * subject whose id still has a row, which may only be damaged.
   */
  #isLost(recordId: string, { node_id, epoch, saved }: OwnerRecord): boolean {
    const { nodes, owners, sandboxes, volumes, inventory } = this.#deps;
    if (node_id !== nodes.self || saved === undefined || owners.isBusy(recordId)) return false;
    const { item } = saved;
    if (isSandboxSummary(item)) return sandboxes.list([item.sandbox_id]).length === 0;
    // A volume also leaves with a sandbox, and its record knows that only after its next save.
    const key = volumeKey(item);
    const isNowhere = !volumes.has(key) && inventory.findVolumes(key).length === 0;
    // A new member never had the volumes of the former member of its name.
    const isInherited = epoch === saved.epoch && nodes.wasRemoved(node_id, saved.taken_at);
    return isNowhere && (isInherited || nodes.all().every(({ healthy }) => healthy));
  }

  /** Returns undefined unless this node's copy is outdated and can end now. */
  #judge(recordId: string, own: SandboxInfo | StoredVolume) {
    const { move_count: epoch = 0 } = own;
    const { inventory, nodes, owners } = this.#deps;
    // An epoch never falls, so no quorum has to confirm it.
    const record = inventory.saved.get(recordId);
    if (record === undefined || owners.isBusy(recordId)) return undefined;
    const isDeleted = record.deleted_by !== undefined;
    if (record.epoch <= epoch && !isDeleted) return undefined;
    const entry = record.superseded?.find(
      (owner) => owner.node_id === nodes.self && owner.epoch === epoch,
    );
    const isUnchanged = entry?.is_unchanged === true && !hasRunSince(own, entry.taken_at);
    // Until the new owner has made a copy, this node has the only other one.
    const isLast = record.saved?.is_current === true && record.saved.holders.length === 0;
    if (isUnchanged && isLast && nodes.isMember(record.node_id)) return undefined;
    return {
      owner: record.deleted_by ?? record.node_id,
      isDeleted,
      isKept: !isUnchanged || isLast,
      volumes: entry?.volumes ?? [],
    };
  }

  async #endSandbox(recordId: string): Promise<void> {
    const { sandboxes, volumes, driver, log } = this.#deps;
    const info = findOwnSandbox(this.#deps, recordId);
    const verdict = info && this.#judge(recordId, info);
    if (info === undefined || verdict === undefined) return;
    const { sandbox_id: id } = info;
    const others = sandboxes.list().filter(({ sandbox_id }) => sandbox_id !== id);
    const taken = verdict.volumes
      .filter((key) => volumeUsers(others, key).length === 0)
      .flatMap((key) => volumes.get(key) ?? []);
    const release = volumes.hold(taken.map(volumeKey));
    const gate = sandboxes.gate.close(sandboxKeys(info));
    try {
      if (verdict.isDeleted) await this.#removeDeleted(info, taken, verdict.isKept);
      else if (verdict.isKept) await this.#setAside(info, taken, verdict.owner);
      else {
        for (const volume of taken) await removeOwnVolume(this.#deps, volume);
        // A folder without a row would come back as a sandbox that anybody can resume.
        await driver.remove(id);
        log.info("an outdated copy of a sandbox was removed", { sandbox_id: id });
      }
      await sandboxes.handOver.release(id, verdict.owner);
      sandboxes.handOver.settle(id);
      if (!verdict.isDeleted) gate.open(verdict.owner);
    } finally {
      gate.open();
      release();
    }
  }

  /** @param taken volumes that another node has taken over with the sandbox, and that outlive it */
  async #removeDeleted(
    info: SandboxInfo,
    taken: readonly StoredVolume[],
    areChanged: boolean,
  ): Promise<void> {
    const { sandboxes, driver, closing, log } = this.#deps;
    const { sandbox_id } = info;
    // If the guest cannot be paused, its volumes are kept as after a power failure.
    if (taken.length > 0 && hasProcess(info))
      await sandboxes.handOver.suspend(sandbox_id, closing).catch(() => closing.throwIfAborted());
    // Only the sandbox's row leads to these volumes, and a restart drops a row without files.
    for (const volume of taken) {
      if (areChanged) await setVolumeAside(this.#deps, volume, toSuffix(info));
      else await removeOwnVolume(this.#deps, volume);
    }
    await driver.remove(sandbox_id);
    log.info("a sandbox that was deleted in this node's absence was removed", { sandbox_id });
  }

  async #setAside(info: SandboxInfo, taken: readonly StoredVolume[], owner: string): Promise<void> {
    const { volumes, log } = this.#deps;
    // An earlier attempt may have renamed the volume.
    const isTaken = (key: string) =>
      taken.some((volume) => volumeKey(volume) === key) || !volumes.has(key);
    const kept_as = await setSandboxAside(this.#deps, info, toSuffix(info), isTaken);
    for (const volume of taken) await setVolumeAside(this.#deps, volume, toSuffix(info));
    const fields = { sandbox_id: info.sandbox_id, owner, kept_as };
    log.warn("another node has taken over a sandbox; its outdated copy was ended and kept", fields);
  }

  async #endVolume(recordId: string, volume: StoredVolume): Promise<void> {
    const { volumes, log } = this.#deps;
    const verdict = this.#judge(recordId, volume);
    if (verdict === undefined || !this.isDue(recordId)) return;
    assertUnused(this.#deps.sandboxes.list(), volumeKey(volume), "the outdated copy waits");
    const release = volumes.hold([volumeKey(volume)]);
    try {
      if (verdict.isKept && !verdict.isDeleted)
        await setVolumeAside(this.#deps, volume, toSuffix(volume));
      else await removeOwnVolume(this.#deps, volume);
    } finally {
      release();
    }
    if (verdict.isDeleted)
      return log.info("a volume that was deleted in this node's absence was removed", {
        volume: volumeKey(volume),
      });
    const fields = { volume: volumeKey(volume), owner: verdict.owner, is_kept: verdict.isKept };
    log.warn("another node has taken over a volume", fields);
  }
}
