/**
 * Requests about volumes: those of this node, and what other nodes say about theirs. Names are
 * qualified by their project, and may end in `@NODE`.
 */
import {
  maySee,
  AppError,
  ambiguousError,
  assertCapability,
  chooseVolumeBytes,
  errorText,
  findVolumeSnapshot,
  formatBytes,
  isAppError,
  ownReference,
  parseReference,
  qualifiedName,
  summarizeSandbox,
  toUnreachableVolume,
  volumeKey,
  withoutMoved,
  completeOwner,
  type RuntimeDriver,
  type SandboxSummary,
  type VolumeInfo,
  type VolumeList,
  type VolumeLoss,
  type VolumeMount,
  type VolumeService,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { withSpace } from "../disk/space.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { volumeHolding } from "../quotas/holdings.ts";
import { ClusterNeeds, type ClusterNeedsDeps } from "./cluster-needs.ts";
import { createVolumeChanges, requireOwn, type VolumeChangesDeps } from "./volume-changes.ts";
import { snapshotImageName, type StoredVolume } from "./volume-record.ts";
import { assertUnused, volumeUsers } from "./volume-use.ts";

export interface VolumeServiceDeps extends VolumeChangesDeps, Omit<ClusterNeedsDeps, "sandboxes"> {
  readonly inventory: Pick<Inventory, "updateVolume" | "volumes" | "findVolumes"> &
    ClusterNeedsDeps["inventory"];
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities" | "volumes">;
  /**
   * Lists a node's volumes, or only the one of that name.
   * @param project lets the node leave out the volumes of other owners
   * @throws AppError peer_unreachable
   */
  readonly fetchVolumes: (
    nodeId: string,
    key?: string,
    user?: SandboxSummary,
    project?: string,
  ) => Promise<readonly VolumeInfo[]>;
  readonly diskHolders: {
    withDisksFree<T>(keys: readonly string[], work: () => Promise<T>): Promise<T>;
  };
  /** Runs the work if no node has such a volume. @throws AppError volume_already_exists, volume_busy */
  readonly claimName: <T>(key: string, work: () => Promise<T>, signal?: AbortSignal) => Promise<T>;
}

export interface NodeVolumes extends Omit<VolumeService, "move" | "recover"> {
  readonly surveyNeeds: ClusterNeeds["survey"];
  readonly assertUnneeded: ClusterNeeds["assertUnneeded"];
  /**
   * Those of this node, or only the one of that name.
   * @param user a sandbox that is about to use that volume
   * @throws AppError volume_busy for a user, during the volume's deletion or rollback
   */
  own(key?: string, user?: SandboxSummary, project?: string): Promise<readonly VolumeInfo[]>;
  /**
   * Like `find`, and tells the volume's node about a sandbox of this node.
   * @throws AppError volume_not_found, volume_busy
   */
  announceUse(key: string, info: SandboxInfo): Promise<VolumeInfo>;
  /**
   * Runs a sandbox's rollback, during which its disks accept no new users.
   * @throws AppError volume_in_use if another sandbox needs one of the disks
   */
  readonly whileSoleUser: <T>(info: SandboxInfo, rollBack: () => Promise<T>) => Promise<T>;
  /** Like `get`, but without `needed_by`, for which every member is asked. */
  find(reference: string): Promise<VolumeInfo>;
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
  const needs = new ClusterNeeds(deps);
  /** Deletions and rollbacks under way. Their volumes accept no new users. */
  const losses = new Set<{ readonly keys: readonly string[]; readonly loss: VolumeLoss }>();
  /** @param check surveys the volumes' users, and throws if they forbid the work */
  const whileClosed = async <T>(
    keys: readonly string[],
    loss: VolumeLoss,
    check: () => Promise<void>,
    work: () => Promise<T>,
  ): Promise<T> => {
    const entry = { keys, loss };
    // A request that is refused anyway must not make a start fail. Two surveys also find a sandbox
    // that has moved between two members' responses.
    await check();
    losses.add(entry);
    try {
      await check();
      return await work();
    } finally {
      losses.delete(entry);
    }
  };
  const whileUnneeded = async <T>(
    volume: StoredVolume,
    loss: VolumeLoss,
    work: () => Promise<T>,
  ): Promise<T> => {
    const key = volumeKey(volume);
    const check = () => needs.assertUnneeded({ ...volume, node_id: self }, loss);
    volumes.assertNotHeld(key);
    return whileClosed([key], loss, check, () => deps.diskHolders.withDisksFree([key], work));
  };
  const describe = async (volume: StoredVolume): Promise<VolumeInfo> =>
    volumes.copies.withCheckpoint({
      ...completeOwner(volume),
      node_id: self,
      used_bytes: await volumes.usedBytes(volumeKey(volume)),
      used_by: volumeUsers(sandboxes.listByVolume(volumeKey(volume)), volumeKey(volume)),
    });
  /** @param from `VOLUME:SNAPSHOT` @throws AppError volume_not_found, snapshot_not_found */
  const findSource = (project: string | undefined, from: string) => {
    const [name = "", snapshot = ""] = from.split(":");
    const key = ownReference(project, name);
    const volume = volumes.require(key);
    const found = findVolumeSnapshot(volume, snapshot);
    return { ...found, volume, image: snapshotImageName(key, snapshot) };
  };
  const own = async (
    key?: string,
    user?: SandboxSummary,
    project?: string,
  ): Promise<VolumeInfo[]> => {
    if (key !== undefined && user !== undefined && volumes.has(key)) {
      const loss = [...losses].find(({ keys }) => keys.includes(key))?.loss;
      const activity = loss === "rollback" ? "rolled back" : "deleted";
      if (loss !== undefined)
        throw new AppError("volume_busy", `volume ${key} is being ${activity}`);
      if (user.node_id !== self) needs.note(user);
    }
    const wanted = key === undefined ? volumes.list(project) : [volumes.get(key) ?? []].flat();
    return Promise.all(wanted.map(describe));
  };
  /** The inventory stands in for nodes that do not respond. */
  const listOn = async (
    nodeIds: readonly string[],
    key?: string,
    user?: SandboxSummary,
    project?: string,
  ): Promise<VolumeList> => {
    const unanswered: { node_id: string; reason: string }[] = [];
    const lists = nodeIds.map(async (node_id) => {
      if (node_id === self) return own(key, user, project);
      try {
        return await deps.fetchVolumes(node_id, key, user, project);
      } catch (error) {
        if (isAppError(error, "volume_busy")) throw error;
        unanswered.push({ node_id, reason: errorText(error) });
        return inventory
          .volumes(node_id)
          .map((volume) => volumes.copies.withCheckpoint(toUnreachableVolume(volume)));
      }
    });
    const all = withoutMoved((await Promise.all(lists)).flat(), volumeKey);
    const items = all.filter((volume) => key === undefined || volumeKey(volume) === key);
    const order = (volume: VolumeInfo) => `${volumeKey(volume)} ${volume.node_id}`;
    items.sort((a, b) => (order(a) < order(b) ? -1 : 1));
    return unanswered.length === 0 ? { items } : { items, unanswered };
  };
  /** Adds the volumes of which only copies are left, and which no inventory has. */
  const withLost = (list: VolumeList, key?: string): VolumeList => {
    const isListed = (lost: VolumeInfo): boolean =>
      list.items.some(
        (volume) => volumeKey(volume) === volumeKey(lost) && volume.created_at === lost.created_at,
      );
    const lost = volumes.copies.listLost(key).filter((volume) => !isListed(volume));
    return {
      ...list,
      items: [...list.items, ...lost.map((volume) => volumes.copies.withCheckpoint(volume))],
    };
  };
  /** Asks the nodes that the inventory names, and the others only if those have no such volume. */
  const search = async (reference: string, user?: SandboxSummary): Promise<VolumeList> => {
    const { key, nodeId: named } = parseReference(reference);
    const nodeIds = [self, ...deps.others()].filter(
      (nodeId) => named === undefined || nodeId === named,
    );
    const likely = new Set([self, ...inventory.findVolumes(key).map(({ node_id }) => node_id)]);
    const first = await listOn(
      nodeIds.filter((nodeId) => likely.has(nodeId)),
      key,
      user,
    );
    if (first.items.length > 0) return first;
    const rest = await listOn(
      nodeIds.filter((nodeId) => !likely.has(nodeId)),
      key,
      user,
    );
    return named === undefined && rest.items.length === 0 ? withLost(rest, key) : rest;
  };
  const find = async (reference: string, user?: SandboxSummary): Promise<VolumeInfo> => {
    const { items, unanswered = [] } = await search(reference, user);
    if (items.length > 1) throw ambiguousError("volume", reference, items);
    if (items[0] !== undefined) return items[0];
    const silent = unanswered.map((node) => node.node_id).join(", ");
    const hint = silent === "" ? "" : `; it may be on ${silent}, which did not respond`;
    throw new AppError("volume_not_found", `volume ${JSON.stringify(reference)} not found${hint}`);
  };
  return {
    ...createVolumeChanges(deps, describe, whileUnneeded),
    own,
    find,
    async announceUse(key, info) {
      const user = summarizeSandbox({ ...info, node_id: self });
      return (await own(key, user))[0] ?? find(key, user);
    },
    whileSoleUser({ sandbox_id, project, volumes: disks = [] }, rollBack) {
      const keys = disks.map(({ name }) => qualifiedName(project, name));
      return whileClosed(keys, "rollback", () => needs.assertSoleUser(sandbox_id, keys), rollBack);
    },
    surveyNeeds: (key) => needs.survey(key),
    assertUnneeded: (volume, loss) => needs.assertUnneeded(volume, loss),
    async get(reference) {
      const { key } = parseReference(reference);
      return needs.withNeeds(...(await Promise.all([find(reference), needs.survey(key)])));
    },
    async list(project) {
      const listed = listOn([self, ...deps.others()], undefined, undefined, project);
      const [found, survey] = await Promise.all([listed, needs.survey()]);
      const list = withLost(found);
      const items = list.items.filter((volume) => maySee({ project }, volume));
      return { ...list, items: items.map((volume) => needs.withNeeds(volume, survey)) };
    },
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
        const { node_id } = await find(qualifiedName(project, name));
        const what = `the volume ${name} is on node ${node_id}: start the sandbox there`;
        throw new AppError("volume_elsewhere", what, { meta: { node_id } });
      }
    },
    async create(
      { name, from, copies, labels, owner, client_data, ...request },
      { actor, caller, signal },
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
          allows_inner_volumes: source === undefined ? true : source.volume.allows_inner_volumes,
        });
      const hooks = volumes.copies.of({ copies });
      hooks?.assertPossible();
      if (volumes.copies.listLost(key).length > 0) {
        const what = `volume ${name} exists: its node is lost, and other nodes have copies`;
        throw new AppError("volume_already_exists", what);
      }
      const createClaimed = async () => {
        await deps.space.assertWritable();
        const demand = { holdings: [volumeHolding({ name, size_bytes })] };
        const made = await deps.quotas.within(caller?.project, demand, async () =>
          source === undefined
            ? make()
            : withSpace(deps.space, await volumes.measureCopy(source.image), make),
        );
        await inventory.updateVolume(made, true);
        return made;
      };
      const created = await deps.claimName(key, createClaimed, signal);
      await hooks?.save(key);
      return describe(created);
    },
    async delete(reference, _context, { force = false, ifUnused = false } = {}) {
      const loss = force && !ifUnused ? "forced_delete" : "delete";
      await whileUnneeded(requireOwn(deps, reference), loss, async () => {
        const volume = requireOwn(deps, reference);
        const key = volumeKey(volume);
        const release = volumes.hold([key], "deleted");
        try {
          assertUnused(sandboxes.listByVolume(key), key, "delete that first");
          // Otherwise the volume would come back from its copies.
          await volumes.copies.of(volume)?.drop(volume);
          await inventory.updateVolume(await volumes.remove(key), false);
        } finally {
          release();
        }
      });
    },
  };
}
