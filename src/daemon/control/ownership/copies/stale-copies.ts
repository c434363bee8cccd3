/**
 * Compares this node's sandboxes and volumes with their owner records. If another node has taken a
 * subject over, the local copy is removed when it equals the checkpoint. Otherwise its guest is
 * ended, and the copy is kept under another name. If this node has lost a subject that it owns, it
 * gives the subject up, so that another node takes it over.
 */
import {
  NO_OWNER,
  isSandboxSummary,
  qualifiedName,
  sandboxKeys,
  splitName,
  volumeKey,
  type OwnerRecord,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { sandboxRecordId, volumeRecordId } from "../moves/move-subject.ts";
import { imageNames, type StoredVolume } from "../../volumes/volume-record.ts";
import { assertUnused, volumeUsers } from "../../volumes/volume-use.ts";
import type { WorkKind } from "../../work/work-queue.ts";
import type { CopyDeps } from "./deps.ts";
import { findOwnSandbox, findOwnVolume } from "./own-subjects.ts";

const MAX_NAME_CHARACTERS = 63;

function toStaleName(name: string, epoch: number): string {
  const suffix = `-stale-${epoch}`;
  return name.slice(0, MAX_NAME_CHARACTERS - suffix.length) + suffix;
}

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
    const lasting = this.#deps.sandboxes.list().filter(({ purpose }) => purpose === undefined);
    return volumeUsers(lasting, volumeKey(own)).length === 0;
  }

  async run(recordId: string): Promise<void> {
    const { owners, sandboxes, volumes } = this.#deps;
    const id = findOwnSandbox(this.#deps, recordId)?.sandbox_id;
    if (id !== undefined) return sandboxes.handOver.lock(id, () => this.#endSandbox(recordId));
    const volume = findOwnVolume(this.#deps, recordId);
    // A temporary guest would go on serving the outdated copy.
    if (volume !== undefined)
      return volumes.hooks.withDisksFree([volumeKey(volume)], () =>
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
    if (record === undefined || record.epoch <= epoch || owners.isBusy(recordId)) return undefined;
    const entry = record.superseded?.find(
      (one) => one.node_id === nodes.self && one.epoch === epoch,
    );
    const isUnchanged = entry?.is_unchanged === true && !hasRunSince(own, entry.taken_at);
    // Until the new owner has made a copy, this node has the only other one.
    const isLast = record.saved?.is_current === true && record.saved.holders.length === 0;
    if (isUnchanged && isLast && nodes.isMember(record.node_id)) return undefined;
    return { owner: record.node_id, isKept: !isUnchanged || isLast, volumes: entry?.volumes ?? [] };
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
      if (verdict.isKept) await this.#setAside(info, taken, verdict.owner);
      else {
        for (const volume of taken) await this.#removeVolume(volume);
        // A folder without a row would come back as a sandbox that anybody can resume.
        await driver.remove(id);
        log.info("an outdated copy of a sandbox was removed", { sandbox_id: id });
      }
      await sandboxes.handOver.release(id, verdict.owner);
      sandboxes.handOver.settle(id);
      gate.open(verdict.owner);
    } finally {
      gate.open();
      release();
    }
  }

  async #setAside(info: SandboxInfo, taken: readonly StoredVolume[], owner: string): Promise<void> {
    const { sandboxes, volumes, closing, log } = this.#deps;
    const { sandbox_id, name, project, move_count: epoch = 0 } = info;
    const mounts = info.volumes?.map((mount) => {
      const key = qualifiedName(project, mount.name);
      // An earlier attempt may have renamed the volume.
      const isTaken = taken.some((one) => volumeKey(one) === key) || !volumes.has(key);
      return isTaken ? { ...mount, name: toStaleName(mount.name, epoch) } : mount;
    });
    const drives = (mounts ?? []).map((mount) => ({
      name: mount.name,
      path: volumes.imagePath(qualifiedName(project, mount.name)),
      mountPath: mount.path,
      readOnly: mount.read_only === true,
    }));
    const names = {
      sandbox_id: toStaleName(sandbox_id, epoch),
      ...(name !== undefined && { name: toStaleName(name, epoch) }),
      ...(mounts && { volumes: mounts }),
    };
    await sandboxes.handOver.setAside(sandbox_id, names, drives, closing);
    for (const volume of taken) await this.#renameVolume(volume, epoch);
    const fields = { sandbox_id, owner, kept_as: names.sandbox_id };
    log.warn("another node has taken over a sandbox; its outdated copy was ended and kept", fields);
  }

  async #endVolume(recordId: string, volume: StoredVolume): Promise<void> {
    const { volumes, log } = this.#deps;
    const { move_count: epoch = 0 } = volume;
    const verdict = this.#judge(recordId, volume);
    if (verdict === undefined || !this.isDue(recordId)) return;
    assertUnused(this.#deps.sandboxes.list(), volumeKey(volume), "the outdated copy waits");
    const release = volumes.hold([volumeKey(volume)]);
    try {
      await (verdict.isKept ? this.#renameVolume(volume, epoch) : this.#removeVolume(volume));
    } finally {
      release();
    }
    const fields = { volume: volumeKey(volume), owner: verdict.owner, is_kept: verdict.isKept };
    log.warn("another node has taken over a volume", fields);
  }

  async #removeVolume(volume: StoredVolume): Promise<void> {
    const { volumes, inventory } = this.#deps;
    await inventory.updateVolume(await volumes.remove(volumeKey(volume)), false);
  }

  async #renameVolume(volume: StoredVolume, epoch: number): Promise<void> {
    const { volumes, inventory } = this.#deps;
    const { size_bytes, created_at, created_by, snapshots } = volume;
    const key = qualifiedName(volume.project, toStaleName(volume.name, epoch));
    const kept = { ...splitName(key), size_bytes, created_at, created_by, snapshots };
    const known = volumes.get(key);
    if (known !== undefined && known.created_at !== created_at) {
      throw new Error(`the volume ${key} is in the way: delete it`);
    }
    const targets = imageNames(kept).map(volumes.imagePath);
    for (const [at, name] of imageNames(volume).entries()) {
      await volumes.images.link(volumes.imagePath(name), targets[at] ?? "");
    }
    await volumes.accept(kept);
    await inventory.updateVolume(kept, true);
    await this.#removeVolume(volume);
  }
}
