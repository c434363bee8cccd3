/**
 * Requests about volumes: those of this node, and what other nodes say about theirs. Names are
 * qualified by their project, and may end in `@NODE`.
 */
import {
  AppError,
  type RuntimeDriver,
  type SandboxInfo,
  type VolumeInfo,
  type VolumeList,
  type VolumeMount,
  type VolumeService,
  ambiguousError,
  assertCapability,
  chooseVolumeBytes,
  errorText,
  findVolumeSnapshot,
  formatBytes,
  ownReference,
  parseReference,
  qualifiedName,
  toUnreachableVolume,
  volumeKey,
  withoutMoved,
  completeOwner,
} from "../../../domain/index.ts";
import { withSpace } from "../disk/space.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { volumeHolding } from "../quotas/holdings.ts";
import { createVolumeChanges, type VolumeChangesDeps } from "./volume-changes.ts";
import { snapshotImageName, type StoredVolume } from "./volume-record.ts";
import { assertUnused, volumeUsers } from "./volume-use.ts";

export interface VolumeServiceDeps extends VolumeChangesDeps {
  readonly inventory: Pick<Inventory, "updateVolume" | "volumes" | "findVolumes">;
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities" | "volumes">;
  /** Other members. */
  readonly others: () => readonly string[];
  /**
   * Lists a node's volumes, or only the one of that name.
   * @throws AppError peer_unreachable
   */
  readonly fetchVolumes: (nodeId: string, key?: string) => Promise<readonly VolumeInfo[]>;
  /** Runs the work if no node has such a volume. @throws AppError volume_already_exists */
  readonly claimName: <T>(key: string, work: () => Promise<T>) => Promise<T>;
}

export interface NodeVolumes extends Omit<VolumeService, "move" | "recover"> {
  /** Those of this node, or only the one of that name. */
  own(key?: string): Promise<readonly VolumeInfo[]>;
  /**
   * The other node that has the volume, even if it is down. Undefined for this node, or none.
   * @param preferred decides between duplicates
   * @throws AppError name_ambiguous
   */
  findNode(reference: string, preferred?: string): Promise<string | undefined>;
  /** @throws AppError volume_elsewhere, naming the node; volume_not_found, driver_unsupported */
  assertHere(mounts: readonly VolumeMount[], project?: string): Promise<void>;
}

export function createVolumeService(deps: VolumeServiceDeps): NodeVolumes {
  const { nodeId: self, volumes, inventory, sandboxes, driver } = deps;
  const describe = async (
    volume: StoredVolume,
    all: readonly SandboxInfo[] = sandboxes.list(),
  ): Promise<VolumeInfo> =>
    volumes.copies.withCheckpoint({
      ...completeOwner(volume),
      node_id: self,
      used_bytes: await volumes.usedBytes(volumeKey(volume)),
      used_by: volumeUsers(all, volumeKey(volume)),
    });
  /** @param from `VOLUME:SNAPSHOT` @throws AppError volume_not_found, snapshot_not_found */
  const findSource = (project: string | undefined, from: string) => {
    const [name = "", snapshot = ""] = from.split(":");
    const key = ownReference(project, name);
    const found = findVolumeSnapshot(volumes.require(key), snapshot);
    return { ...found, image: snapshotImageName(key, snapshot) };
  };
  const own = (key?: string): Promise<VolumeInfo[]> => {
    const all = sandboxes.list();
    const wanted = volumes.list().filter((one) => key === undefined || volumeKey(one) === key);
    return Promise.all(wanted.map((one) => describe(one, all)));
  };
  /** The inventory stands in for nodes that do not respond. */
  const listOn = async (nodeIds: readonly string[], key?: string): Promise<VolumeList> => {
    const unanswered: { node_id: string; reason: string }[] = [];
    const lists = nodeIds.map(async (node_id) => {
      if (node_id === self) return own(key);
      try {
        return await deps.fetchVolumes(node_id, key);
      } catch (error) {
        unanswered.push({ node_id, reason: errorText(error) });
        return inventory
          .volumes(node_id)
          .map((one) => volumes.copies.withCheckpoint(toUnreachableVolume(one)));
      }
    });
    const all = withoutMoved((await Promise.all(lists)).flat(), volumeKey);
    const items = all.filter((one) => key === undefined || volumeKey(one) === key);
    const order = (one: VolumeInfo) => `${volumeKey(one)} ${one.node_id}`;
    items.sort((a, b) => (order(a) < order(b) ? -1 : 1));
    return unanswered.length === 0 ? { items } : { items, unanswered };
  };
  /** Adds the volumes of which only copies are left, and which no inventory has. */
  const withLost = (list: VolumeList, key?: string): VolumeList => {
    const isListed = (lost: VolumeInfo): boolean =>
      list.items.some(
        (one) => volumeKey(one) === volumeKey(lost) && one.created_at === lost.created_at,
      );
    const lost = volumes.copies.listLost(key).filter((one) => !isListed(one));
    return {
      ...list,
      items: [...list.items, ...lost.map((one) => volumes.copies.withCheckpoint(one))],
    };
  };
  /** Asks the nodes that the inventory names, and the others only if those have no such volume. */
  const search = async (reference: string): Promise<VolumeList> => {
    const { key, nodeId: named } = parseReference(reference);
    const nodeIds = [self, ...deps.others()].filter((one) => named === undefined || one === named);
    const likely = new Set([self, ...inventory.findVolumes(key).map(({ node_id }) => node_id)]);
    const first = await listOn(
      nodeIds.filter((one) => likely.has(one)),
      key,
    );
    if (first.items.length > 0) return first;
    const rest = await listOn(
      nodeIds.filter((one) => !likely.has(one)),
      key,
    );
    return named === undefined && rest.items.length === 0 ? withLost(rest, key) : rest;
  };
  const get = async (reference: string): Promise<VolumeInfo> => {
    const { items, unanswered = [] } = await search(reference);
    if (items.length > 1) throw ambiguousError("volume", reference, items);
    if (items[0] !== undefined) return items[0];
    const silent = unanswered.map((one) => one.node_id).join(", ");
    const hint = silent === "" ? "" : `; it may be on ${silent}, which did not respond`;
    throw new AppError("volume_not_found", `volume ${JSON.stringify(reference)} not found${hint}`);
  };
  return {
    ...createVolumeChanges(deps, describe),
    own,
    get,
    list: async () => withLost(await listOn([self, ...deps.others()])),
    async findNode(reference, preferred) {
      const { items } = await search(reference);
      const chosen = items.find(({ node_id }) => node_id === preferred);
      if (chosen === undefined && items.length > 1)
        throw ambiguousError("volume", reference, items);
      const nodeId = (chosen ?? items[0])?.node_id;
      return nodeId === self ? undefined : nodeId;
    },
    async assertHere(mounts, project) {
      if (mounts.length > 0) assertCapability(driver, "volumes");
      for (const { name } of mounts) {
        if (volumes.has(qualifiedName(project, name))) continue;
        const { node_id } = await get(qualifiedName(project, name));
        const what = `the volume ${name} is on node ${node_id}: start the sandbox there`;
        throw new AppError("volume_elsewhere", what, { meta: { node_id } });
      }
    },
    async create(
      { name, from, copies, labels, owner, client_data, ...request },
      { actor, caller },
    ) {
      assertCapability(driver, "volumes");
      const key = qualifiedName(caller?.project, name);
      const source = from === undefined ? undefined : findSource(caller?.project, from);
      const size_bytes =
        request.size_bytes ??
        source?.size_bytes ??
        chooseVolumeBytes(await deps.quotas.measureFreeDisk(caller?.project));
      if (source !== undefined && size_bytes < source.size_bytes) {
        const what = `a volume from ${from} needs at least ${formatBytes(source.size_bytes)}`;
        throw new AppError("invalid_request", what);
      }
      const make = () =>
        volumes.create(key, size_bytes, actor, {
          from: source?.image,
          copies,
          labels,
          owner,
          client_data,
        });
      const hooks = volumes.copies.of({ copies });
      hooks?.assertPossible();
      if (volumes.copies.listLost(key).length > 0) {
        const what = `volume ${name} exists: its node is lost, and other nodes have copies`;
        throw new AppError("volume_already_exists", what);
      }
      const created = await deps.claimName(key, async () => {
        await deps.space.assertWritable();
        const demand = { holdings: [volumeHolding({ name, size_bytes })] };
        const made = await deps.quotas.within(caller?.project, demand, async () =>
          source === undefined
            ? make()
            : withSpace(deps.space, await volumes.measureCopy(source.image), make),
        );
        await inventory.updateVolume(made, true);
        return made;
      });
      await hooks?.save(key);
      return describe(created, []);
    },
    async delete(reference) {
      const { key, nodeId = self } = parseReference(reference);
      if (nodeId !== self) throw new AppError("volume_not_found", `volume ${reference} not found`);
      const volume = volumes.require(key);
      const release = volumes.hold([key], "deleted");
      try {
        assertUnused(sandboxes.list(), key, "delete that first");
        // Otherwise the volume would come back from its copies.
        await volumes.copies.of(volume)?.drop(volume);
        await inventory.updateVolume(await volumes.remove(key), false);
      } finally {
        release();
      }
    },
  };
}
