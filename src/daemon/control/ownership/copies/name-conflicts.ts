/**
 * Renames this node's sandboxes and volumes whose names the cluster has given to others in this
 * node's absence. They keep their data. Duplicates that two sides of a partition have created stay
 * as they are, because neither has the better right to the name.
 */
import {
  isAppError,
  isSandboxSummary,
  itemKeys,
  parseOwnerRecordId,
  qualifiedName,
  volumeKey,
  type InventoryItem,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { itemRecordId } from "../../inventory/saved-index.ts";
import type { StoredVolume } from "../../volumes/volume-record.ts";
import { NOT_YET, RESYNC_MS, RETRY, type WorkQueue } from "../../../../system/work/work-queue.ts";
import {
  identify,
  identifySandbox,
  sandboxRecordId,
  volumeRecordId,
  type Identity,
} from "../moves/move-subject.ts";
import type { Copies } from "./copies.ts";
import type { CopyDeps } from "./deps.ts";
import { findOwnSandbox, findOwnVolume, listOwnUsers } from "./own-subjects.ts";
import {
  isNeededHere,
  setSandboxAside,
  setVolumeAside,
  toReturnedSuffix,
  withSuffix,
} from "./set-aside.ts";

interface Conflict {
  readonly key: string;
  readonly successor: InventoryItem;
}

export class NameConflicts {
  readonly queue: WorkQueue;
  readonly #deps: CopyDeps;
  readonly #copies: Copies;

  constructor(deps: CopyDeps, copies: Copies) {
    const { queues, inventory, nodes } = (this.#deps = deps);
    this.#copies = copies;
    this.queue = queues.create({
      name: "name-conflicts",
      resyncMs: RESYNC_MS,
      retry: RETRY.bulk,
      watch: () => [deps.members.onChange(() => this.queue.addAll())],
      list: () =>
        deps.members.others().length === 0
          ? []
          : [...inventory.sandboxes(nodes.self), ...inventory.volumes(nodes.self)].map(
              itemRecordId,
            ),
      isDue: (recordId) =>
        this.#isDeletedInUse(recordId) || this.#findConflict(recordId) !== undefined,
      run: (recordId) => this.#resolve(recordId),
    });
    inventory.saved.onChange((recordId) => this.queue.add(recordId));
    inventory.onRemoteChange((item) => {
      for (const key of itemKeys(item))
        for (const inventoryItem of this.#listByKey(item, key))
          if (inventoryItem.node_id === nodes.self) this.queue.add(itemRecordId(inventoryItem));
    });
  }

  #listByKey(like: InventoryItem, key: string): readonly InventoryItem[] {
    const { inventory } = this.#deps;
    return isSandboxSummary(like) ? inventory.findSandboxes(key) : inventory.findVolumes(key);
  }

  /** Whoever has deleted the volume did not know of a sandbox that began while it was cut off. */
  #isDeletedInUse(recordId: string): boolean {
    if (this.#deps.inventory.saved.get(recordId)?.deleted_by === undefined) return false;
    const volume = findOwnVolume(this.#deps, recordId);
    return volume !== undefined && isNeededHere(this.#deps, volume);
  }

  #findConflict(recordId: string): Conflict | undefined {
    const { inventory, nodes } = this.#deps;
    const subject = parseOwnerRecordId(recordId);
    const own = [...inventory.findSandboxes(subject), ...inventory.findVolumes(subject)].find(
      (summary) => summary.node_id === nodes.self && itemRecordId(summary) === recordId,
    );
    if (own === undefined) return undefined;
    for (const key of itemKeys(own)) {
      const successor = this.#listByKey(own, key).find(
        (inventoryItem) =>
          inventoryItem.node_id !== nodes.self &&
          itemRecordId(inventoryItem) !== recordId &&
          this.#yields(own, inventoryItem),
      );
      if (successor !== undefined) return { key, successor };
    }
    return undefined;
  }

  /** Never true in both directions, so one of the two keeps the name. */
  #yields(own: InventoryItem, other: InventoryItem): boolean {
    if (this.#hasJoinedAfter(own, other)) return true;
    // The others free the name of a sandbox that seems to have expired on a node that is down.
    const mayExpire = isSandboxSummary(own) && own.expiry !== undefined;
    return mayExpire && own.created_at < other.created_at && !this.#hasJoinedAfter(other, own);
  }

  /** Reports whether the item's node has brought it into a cluster that had the other item. */
  #hasJoinedAfter(item: InventoryItem, other: InventoryItem): boolean {
    const { members = {} } = this.#deps.members.config() ?? {};
    const getJoinMs = ({ node_id }: InventoryItem) => Date.parse(members[node_id]?.joined_at ?? "");
    return getJoinMs(item) > Math.max(getJoinMs(other), Date.parse(item.created_at));
  }

  /** The inventory may still have an object that has just been deleted or renamed. */
  async #isConfirmed({ key, successor }: Conflict): Promise<boolean> {
    const { sandboxRpc, volumeService } = this.#deps;
    const reference = `${key}@${successor.node_id}`;
    if (isSandboxSummary(successor))
      return (await sandboxRpc.find(reference)).location?.isEnded === false;
    try {
      return (await volumeService.find(reference)).created_at === successor.created_at;
    } catch (error) {
      if (isAppError(error, "volume_not_found")) return false;
      throw error;
    }
  }

  /** Reports whether a move or `StaleCopies` decides about the subject. Asks a quorum. */
  async #mayBeOutdated({ record_id, epoch }: Identity): Promise<boolean> {
    const { owners } = this.#deps;
    const record = await owners.read(record_id);
    return (
      owners.isBusy(record_id) || record?.deleted_by !== undefined || (record?.epoch ?? 0) > epoch
    );
  }

  async #resolve(recordId: string): Promise<unknown> {
    const conflict = this.#findConflict(recordId);
    if (conflict !== undefined && !(await this.#isConfirmed(conflict))) return NOT_YET;
    const volume = findOwnVolume(this.#deps, recordId);
    if (volume !== undefined) return this.#renameVolume(volume);
    const info = findOwnSandbox(this.#deps, recordId);
    return info && conflict && this.#renameSandbox(info, conflict.key);
  }

  async #renameSandbox(info: SandboxInfo, key: string): Promise<unknown> {
    const { sandboxes, log } = this.#deps;
    const { sandbox_id, name, project } = info;
    if (await this.#mayBeOutdated(identifySandbox(info))) return NOT_YET;
    if (name === undefined || [sandbox_id, qualifiedName(project, sandbox_id)].includes(key))
      return this.#setAside(sandboxRecordId(info), toReturnedSuffix(info));
    const kept_as = withSuffix(name, toReturnedSuffix(info));
    await sandboxes.changeSettings(sandbox_id, { name: kept_as });
    log.warn("a sandbox was renamed, because another sandbox has its name", {
      sandbox_id,
      kept_as,
    });
    return undefined;
  }

  async #renameVolume(volume: StoredVolume): Promise<unknown> {
    const { volumes, log } = this.#deps;
    const [key, recordId, suffix] = [
      volumeKey(volume),
      volumeRecordId(volume),
      toReturnedSuffix(volume),
    ];
    const identity = identify({ volumes: [volume] });
    const isOutdated = await this.#mayBeOutdated(identity);
    for (const user of listOwnUsers(this.#deps, key))
      if (await this.#mayBeOutdated(identifySandbox(user))) return NOT_YET;
    if (isOutdated && !this.#isDeletedInUse(recordId)) return NOT_YET;
    if (findOwnVolume(this.#deps, recordId) === undefined) return undefined;
    // Under the old name, its sandboxes would get the other volume at their next start.
    for (const user of listOwnUsers(this.#deps, key))
      await this.#setAside(sandboxRecordId(user), suffix, key);
    return this.#deps.diskHolders.withDisksFree([key], async () => {
      const release = volumes.hold([key]);
      try {
        const now = findOwnVolume(this.#deps, recordId);
        if (now === undefined || listOwnUsers(this.#deps, key).length > 0) return NOT_YET;
        await volumes.copies.of(now)?.drop(now, { isDeletion: false });
        const kept_as = await setVolumeAside(this.#deps, now, suffix);
        log.warn("a volume has lost its name in this node's absence", { volume: key, kept_as });
        return undefined;
      } finally {
        release();
      }
    });
  }

  /** A guest cannot run on while its id or the name of its volume changes. */
  #setAside(recordId: string, suffix: string, renamedVolume?: string): Promise<void> {
    const { sandboxes, nodes, log } = this.#deps;
    const sandbox_id = parseOwnerRecordId(recordId);
    return sandboxes.handOver.lock(sandbox_id, async () => {
      const info = findOwnSandbox(this.#deps, recordId);
      if (info === undefined) return;
      // Otherwise the sandbox would return from its checkpoint under its old id.
      if (info.durable === true)
        await this.#copies.drop(identifySandbox(info), { isDeletion: false });
      const kept_as = await setSandboxAside(
        this.#deps,
        info,
        suffix,
        (key) => key === renamedVolume,
      );
      await sandboxes.handOver.release(sandbox_id, nodes.self);
      sandboxes.handOver.settle(sandbox_id);
      log.warn("a sandbox was ended and kept, because its id or its volume's name is taken", {
        sandbox_id,
        kept_as,
      });
    });
  }
}
