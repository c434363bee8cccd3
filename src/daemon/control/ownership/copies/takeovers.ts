/** Finds the subjects of lost nodes, and chooses their new owners. Any node may do this. */
import {
  AppError,
  candidateOrder,
  durationText,
  errorText,
  findMoveObstacle,
  isAppError,
  isSandboxSummary,
  itemKeys,
  mayTakeOver,
  misfit,
  toErrorCode,
  qualifiedName,
  volumeKey,
  type InventoryItem,
} from "../../../../domain/index.ts";
import { itemRecordId, type SavedRecord, type SubjectKind } from "../../inventory/saved-index.ts";
import { compareByKvm, filterNodes, orderNodes } from "../moves/choose-target.ts";
import type { WorkKind } from "../../../../system/work/work-queue.ts";
import type { TakeoverOrder } from "./copy-rpc.ts";
import type { CopyDeps } from "./deps.ts";
import type { SavedCheckpoint } from "./holder.ts";
import { withAnyHolder } from "./holders.ts";
import { pollUntilDone } from "../../transfer/transfer-rpc.ts";

/** Nodes that are tried with each set of needs. */
const MAX_TARGETS = 5;

export interface TakeoverOptions {
  /** An operator says that the owner's guest does not run, and accepts the loss of its work. */
  readonly force?: boolean;
  /** Only the named node may take the subject over. */
  readonly node?: string;
  /** No request waits to resume the subject, so its new node needs no free memory. */
  readonly isUnused?: boolean;
}

export const toLabel = (item: InventoryItem): string =>
  isSandboxSummary(item)
    ? `sandbox ${item.name === undefined ? item.sandbox_id : qualifiedName(item.project, item.name)}`
    : `volume ${volumeKey(item)}`;

export class Takeovers implements WorkKind {
  readonly name = "takeovers";
  readonly #deps: CopyDeps;
  /** By record id and options. */
  readonly #underWay = new Map<string, Promise<string>>();

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  /** Returns the record of a subject with that id or name whose owner is down or gone. */
  findLost(kind: SubjectKind, key: string): string | undefined {
    const { inventory, outages } = this.#deps;
    const isLost = (id: string) => !outages.isUp(inventory.saved.get(id)?.node_id ?? "");
    return inventory.saved.find(kind, key).find(isLost);
  }

  /**
   * Does nothing if the owner is up.
   * @returns the owner
   * @throws AppError peer_unreachable if the checkpoint is not current and `force` is not set;
   *   no_quorum, sandbox_not_found, and why no node fits
   */
  takeOver(recordId: string, options: TakeoverOptions = {}): Promise<string> {
    const key = JSON.stringify([recordId, options]);
    const known = this.#underWay.get(key);
    if (known !== undefined) return known;
    const work = this.#takeOver(recordId, options).finally(() => this.#underWay.delete(key));
    this.#underWay.set(key, work);
    return work;
  }

  *list(): Generator<string> {
    for (const [id] of this.#deps.inventory.saved.list()) yield id;
  }

  /**
   * A lost subject is taken over even without a request, because only an owner replaces lost
   * holders. For each subject, one node does this.
   */
  isDue(recordId: string): boolean {
    const { inventory, outages, nodes } = this.#deps;
    const record = inventory.saved.get(recordId);
    if (record?.saved === undefined || !mayTakeOver(record)) return false;
    if (!outages.isLasting(record.node_id)) return false;
    if (this.#findObstacle({ ...record, saved: record.saved }) !== undefined) return false;
    const up = nodes.all().flatMap(({ node_id, healthy }) => (healthy ? [node_id] : []));
    const holder = record.saved.holders.find(outages.isUp);
    return (holder ?? candidateOrder(recordId, up)[0]) === nodes.self;
  }

  async run(recordId: string): Promise<void> {
    await this.takeOver(recordId, { isUnused: true });
  }

  async #takeOver(record_id: string, options: TakeoverOptions): Promise<string> {
    const { owners, outages, client, clock, closing: signal, log } = this.#deps;
    const record = await owners.read(record_id);
    if (record !== undefined && outages.isUp(record.node_id)) return record.node_id;
    if (record?.saved === undefined) {
      throw new AppError("sandbox_not_found", "it was deleted, or has no checkpoint");
    }
    const lost = { ...record, saved: record.saved };
    const { force: is_forced = false } = options;
    const refusal = is_forced || mayTakeOver(lost) ? this.#findObstacle(lost) : this.#explain(lost);
    if (refusal !== undefined) throw refusal;
    const { checkpoint_id, holders, item } = lost.saved;
    const ref = { record_id, checkpoint_id };
    const failures: AppError[] = [];
    try {
      const { saved } = await withAnyHolder(this.#deps, ref, holders, async (opened) => opened);
      const { attempts, obstacles } = await this.#plan(lost, saved, options);
      failures.push(...obstacles);
      for (const { nodeId, needs } of attempts) {
        try {
          const order = { ...ref, is_forced, needs };
          await pollUntilDone(clock, () => client.call(nodeId, "takeOver", order, { signal }));
          log.info("taken over", { subject: toLabel(item), from: lost.node_id, to: nodeId });
          return nodeId;
        } catch (error) {
          failures.unshift(new AppError(toErrorCode(error), `${nodeId}: ${errorText(error)}`));
          if (isAppError(error, "no_quorum")) throw error;
          if ((await owners.read(record_id))?.epoch !== lost.epoch) break;
        }
      }
    } catch (error) {
      failures.unshift(new AppError(toErrorCode(error), errorText(error)));
    }
    // Another request may have been faster, or only the response was lost.
    const { node_id: owner = "" } = (await owners.read(record_id)) ?? {};
    if (outages.isUp(owner)) return owner;
    const why = [...new Set(failures.map(({ message }) => message))].slice(0, MAX_TARGETS);
    const what = `${toLabel(item)} has lost its node, and no other one took it: ${why.join("; ")}`;
    throw new AppError(failures[0]?.code ?? "no_capacity", what);
  }

  /**
   * Orders the possible new owners. Nodes with KVM come first, and among them holders, because
   * they have the files. A node without free memory can still keep the sandbox paused.
   */
  async #plan(record: SavedRecord, saved: SavedCheckpoint, options: TakeoverOptions) {
    const { nodes, driver } = this.#deps;
    const { subject, checkpoint } = saved;
    const { node: named, force, isUnused } = options;
    const { holders } = record.saved;
    const limit = (ids: readonly string[], needs: TakeoverOrder["needs"]) =>
      ids
        .filter((id) => id === (named ?? id))
        .sort((a, b) => Number(holders.includes(b)) - Number(holders.includes(a)))
        .sort(compareByKvm(this.#deps, subject))
        .slice(0, MAX_TARGETS)
        .map((nodeId) => ({ nodeId, needs }));
    const { fitting, obstacles } = filterNodes(this.#deps, subject, {}, checkpoint.versions, {
      includesSelf: true,
    });
    const needsRoom = checkpoint.versions !== undefined && isUnused !== true;
    const ordered = await orderNodes(this.#deps, subject, fitting);
    const attempts = [
      ...(needsRoom ? limit(ordered, "memory") : []),
      ...limit(ordered, "versions"),
    ];
    if (attempts.length > 0 || (nodes.isMember(record.node_id) && force !== true)) {
      return { attempts, obstacles };
    }
    // The owner will not return, and no node can resume the memory. Any node can keep the files.
    const needs = {
      driver: subject.sandbox && driver.name,
      hasVolumes: subject.volumes.length > 0,
      hidesLocalhost: subject.sandbox?.info.hide_localhost,
      labels: {},
      scope: [],
    };
    const able = nodes.all().filter((node) => findMoveObstacle(node, needs) === undefined);
    // A node that waits for KVM may resume the memory later.
    const saver = checkpoint.versions && { ...checkpoint.versions, driver: driver.name };
    const later = able.filter((node) => saver !== undefined && misfit(saver, node) === undefined);
    const keepers = [later, able.filter((node) => !later.includes(node))].flatMap((group) =>
      limit(
        group.map(({ node_id }) => node_id),
        "storage",
      ),
    );
    return { attempts: keepers, obstacles };
  }

  #explain({ node_id, saved: { item, taken_at } }: SavedRecord): AppError {
    const seconds = Math.max(
      0,
      Math.round((this.#deps.clock.now() - Date.parse(taken_at)) / 1_000),
    );
    const what =
      `${toLabel(item)} may still be in use on ${node_id}, which does not respond; ` +
      `its last checkpoint is ${durationText(seconds)} old`;
    const [key = ""] = itemKeys(item);
    const command = `${isSandboxSummary(item) ? "sandbox" : "volume"} recover ${key}`;
    const hint = `if ${node_id} is off: templatecenter ${command} --accept-data-loss`;
    return new AppError("peer_unreachable", what, { meta: { nodes: [node_id], hint } });
  }

  /** A volume may have moved with its sandbox, which the volume's own record does not show. */
  #findObstacle({ epoch, saved: { item } }: SavedRecord): AppError | undefined {
    if (isSandboxSummary(item)) return undefined;
    const { inventory, outages } = this.#deps;
    const [key = ""] = itemKeys(item);
    const newer = inventory
      .findVolumes(key)
      .find(
        (volume) => itemRecordId(volume) === itemRecordId(item) && (volume.move_count ?? 0) > epoch,
      );
    if (newer !== undefined) {
      return new AppError("peer_unreachable", `${toLabel(item)} has moved to ${newer.node_id}`);
    }
    for (const [, { node_id, saved }] of inventory.saved.list()) {
      if (!isSandboxSummary(saved.item) || saved.item.status === "STOPPED") continue;
      if (!saved.volumes.includes(key) || outages.isUp(node_id)) continue;
      const what = `${toLabel(item)} comes back with ${toLabel(saved.item)}, which has it`;
      return new AppError("volume_in_use", what, { meta: { sandbox_id: saved.item.sandbox_id } });
    }
    return undefined;
  }
}
