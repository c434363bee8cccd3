/**
 * Decides when this node's volumes with copies are saved: when they have changed and no sandbox
 * writes to them, with each snapshot, and when a holder has gone. While a sandbox writes to a
 * volume, its checkpoint is not current, and is made from a copy of the image as of one moment.
 */
import {
  AppError,
  assertCapability,
  errorText,
  isSandboxSummary,
  qualifiedName,
  timestampNow,
  toUnreachableVolume,
  volumeKey,
  type SandboxInfo,
  type VolumeInfo,
} from "../../../../domain/index.ts";
import { withSpace } from "../../disk/space.ts";
import { identify, identifySandbox, volumeRecordId } from "../moves/move-subject.ts";
import type { VolumeCopyHooks } from "../../volumes/copy-hooks.ts";
import { copyImage, withWriter } from "../../volumes/volume-changes.ts";
import { snapshotImageName, type StoredVolume } from "../../volumes/volume-record.ts";
import { volumeUsers } from "../../volumes/volume-use.ts";
import type { WorkKind } from "../../../../system/work/work-queue.ts";
import type { Copies, SaveOrder } from "./copies.ts";
import type { CopyDeps } from "./deps.ts";
import { orderHolders } from "./holders.ts";
import { findOwnVolume } from "./own-subjects.ts";

const toSubject = (volume: StoredVolume) => ({ volumes: [volume] });
const countOthers = ({ copies = 1 }: StoredVolume): number => copies - 1;

export class DurableVolumes implements WorkKind, VolumeCopyHooks {
  readonly name = "durable-volumes";
  readonly #deps: CopyDeps;
  readonly #copies: Copies;
  readonly #hurry: (recordId: string) => void;
  /**
   * Saves under way. The background queue starts no second save of a volume, which would abort the
   * first.
   */
  readonly #saving = new Set<{ readonly key: string }>();

  constructor(deps: CopyDeps, copies: Copies, hurry: (recordId: string) => void) {
    this.#deps = deps;
    this.#copies = copies;
    this.#hurry = hurry;
  }

  assertPossible(): void {
    const { driver, members, externalHolders } = this.#deps;
    assertCapability(driver, "move");
    if (members.others().length > 0 || externalHolders().length > 0) return;
    throw new AppError(
      "not_clustered",
      "copies of a volume need another node, and this one is alone",
    );
  }

  beforeChange = (volume: StoredVolume) => this.#copies.beforeChange(identify(toSubject(volume)));
  async beforeEdit(volume: StoredVolume): Promise<void> {
    if (volume.copies !== undefined) await this.beforeChange(volume);
    for (const info of this.#findSandboxes(volumeKey(volume))) {
      if (info.durable === true) await this.#copies.beforeChange(identifySandbox(info));
    }
  }

  drop: VolumeCopyHooks["drop"] = (volume, options) =>
    this.#copies.drop(identify(toSubject(volume)), options);
  saveSoon = (volume: StoredVolume): void => this.#hurry(volumeRecordId(volume));

  /** Call this when a sandbox has changed: it may have let go of its volumes. */
  follow({ project, volumes: mounts = [] }: SandboxInfo): void {
    for (const { name } of mounts) {
      const volume = this.#deps.volumes.get(qualifiedName(project, name));
      if (volume?.copies !== undefined) this.saveSoon(volume);
    }
  }

  describe: VolumeCopyHooks["describe"] = (volume) => {
    const mark = this.#copies.find(volumeRecordId(volume));
    return mark && { taken_at: mark.taken_at, is_current: mark.is_current, holders: mark.holders };
  };

  listLost(key?: string): VolumeInfo[] {
    const { inventory, outages, nodes } = this.#deps;
    const records =
      key === undefined
        ? [...inventory.saved.list()].map(([, record]) => record)
        : inventory.saved.find("volume", key).flatMap((id) => inventory.saved.get(id) ?? []);
    return records.flatMap(({ node_id, saved }) => {
      if (saved === undefined || isSandboxSummary(saved.item)) return [];
      // A new member with the owner's name needs a moment to give the volume up.
      const isInherited =
        nodes.wasRemoved(node_id, saved.taken_at) &&
        inventory.findVolumes(volumeKey(saved.item)).length === 0;
      if (outages.isUp(node_id) && !isInherited) return [];
      return toUnreachableVolume({ ...saved.item, node_id });
    });
  }

  list = (): string[] =>
    this.#deps.volumes
      .list()
      .flatMap((volume) => (countOthers(volume) > 0 ? volumeRecordId(volume) : []));

  isDue(recordId: string): boolean {
    const { inventory, owners, volumes, externalHolders } = this.#deps;
    const volume = findOwnVolume(this.#deps, recordId);
    if (volume === undefined || countOthers(volume) === 0 || owners.isBusy(recordId)) return false;
    const key = volumeKey(volume);
    if (volumes.isHeld(key) || [...this.#saving].some((save) => save.key === key)) return false;
    const { epoch = 0, saved: mark } = inventory.saved.get(recordId) ?? {};
    if (epoch > (volume.move_count ?? 0)) return false;
    const having = this.#findSandboxes(key);
    if (having.some(({ status }) => status === "STARTING")) return false;
    const subject = toSubject(volume);
    const isOutdated =
      mark?.is_current !== staysCurrent(having, key) ||
      !this.#copies.hasRows(subject) ||
      this.#copies.needsRepair(subject, countOthers(volume));
    // A save is attempted only if there is a holder, because each attempt adds a layer to a volume
    // in use.
    const hasHolder = () =>
      orderHolders(this.#deps, subject).nodeIds.length > 0 ||
      externalHolders().some((holder) => holder.isUp());
    return isOutdated && hasHolder();
  }

  async run(recordId: string): Promise<void> {
    const volume = findOwnVolume(this.#deps, recordId);
    if (volume !== undefined && this.isDue(recordId)) await this.#save(volumeKey(volume));
  }

  async save(key: string, snapshot?: string): Promise<void> {
    try {
      await this.#save(key, snapshot);
    } catch (error) {
      const what = `the present state of volume ${key} is only on ${this.#deps.nodes.self} so far`;
      const copies = this.#deps.volumes.get(key)?.copies ?? 2;
      const command = `templatecenter volume copies ${key} ${copies}`;
      const hint = `the node keeps trying; \`${command}\` waits for the copy`;
      throw new AppError("not_durable", `${what}: ${errorText(error)}`, { meta: { hint } });
    }
  }

  #findSandboxes = (key: string): SandboxInfo[] =>
    this.#deps.sandboxes
      .listByVolume(key)
      .filter((sandbox) => volumeUsers([sandbox], key).length > 0);

  async #save(key: string, snapshot?: string): Promise<void> {
    const { sandboxes, volumes, random } = this.#deps;
    const entry = { key };
    this.#saving.add(entry);
    // If the daemon dies, its next start removes this copy.
    const scratch = `${volumes.imagePath(key)}.${random.uuid()}`;
    try {
      // The transfer needs no lock: a change of the volume aborts it.
      const begin = (writer?: string) => this.#begin(key, writer, scratch, snapshot);
      await (
        await withWriter(sandboxes, key, begin)
      ).saved;
    } finally {
      this.#saving.delete(entry);
      await volumes.images.remove(scratch);
    }
  }

  /** @param running the sandbox whose guest is writing to the volume */
  async #begin(key: string, running: string | undefined, scratch: string, snapshot?: string) {
    const { volumes, clock, space } = this.#deps;
    const isWritten = volumeUsers(this.#findSandboxes(key), key).some((user) => !user.read_only);
    const before = volumes.require(key);
    let frozen: Pick<SaveOrder, "images" | "takenAt"> = {};
    if (isWritten) {
      const taken = before.snapshots?.find(({ name }) => name === snapshot);
      const path = taken ? volumes.imagePath(snapshotImageName(key, taken.name)) : scratch;

      frozen = {
        images: new Map([[volumes.imagePath(key), path]]),
        takenAt: taken?.created_at ?? timestampNow(clock),
      };
      const copy = () => copyImage(this.#deps, before, running, scratch);
      if (taken === undefined) await withSpace(space, await volumes.measureCopy(key), copy, "save");
    }
    // Nothing is awaited from here on, so the volume is still as it was found.
    volumes.assertNotHeld(key);
    const volume = volumes.require(key);
    if (volume !== before) throw new AppError("volume_busy", `volume ${key} has just changed`);
    const isCurrent = !isWritten && staysCurrent(this.#findSandboxes(key), key);
    const order = { subject: toSubject(volume), copies: countOthers(volume), isCurrent };
    const saved = this.#copies.save({ ...order, ...frozen });
    // This prevents an unhandled rejection: the caller awaits the save only after it has left the
    // lock.
    saved.catch(() => undefined);
    return { saved };
  }
}

/**
 * A volume's checkpoint is not current while a durable sandbox has the volume, even for reading: a
 * takeover of that sandbox takes the volume along, under the sandbox's record.
 */
const staysCurrent = (having: readonly SandboxInfo[], key: string): boolean =>
  having.every(({ durable }) => durable !== true) &&
  volumeUsers(having, key).every((user) => user.read_only);
