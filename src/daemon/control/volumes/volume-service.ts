/** Requests about volumes: those of this node, and what other nodes say about theirs. */
import {
  AppError,
  VOLUME_BYTES,
  assertCapability,
  errorText,
  type RuntimeDriver,
  type SandboxInfo,
  type VolumeInfo,
  type VolumeList,
  type VolumeMount,
  type VolumeService,
} from "../../../domain/index.ts";
import type { Space } from "../disk/space.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { Volumes } from "./volume-store.ts";
import { volumeUsers } from "./volume-use.ts";

export interface VolumeServiceDeps {
  readonly nodeId: string;
  readonly volumes: Volumes;
  readonly inventory: Pick<Inventory, "updateVolume">;
  readonly sandboxes: { list(): readonly SandboxInfo[] };
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities">;
  readonly space: Pick<Space, "assertWritable">;
  /** Other members. */
  readonly others: () => readonly string[];
  /** @throws AppError peer_unreachable, also if the node has an earlier release */
  readonly fetchVolumes: (nodeId: string) => Promise<readonly VolumeInfo[]>;
}

export interface NodeVolumes extends VolumeService {
  /** Those of this node. */
  own(): Promise<readonly VolumeInfo[]>;
  /** The other node that has the volume, if this one does not. */
  findNode(name: string): Promise<string | undefined>;
  /** @throws AppError volume_elsewhere, naming the node; volume_not_found, driver_unsupported */
  assertHere(mounts: readonly VolumeMount[]): Promise<void>;
}

export function createVolumeService(deps: VolumeServiceDeps): NodeVolumes {
  const { nodeId, volumes, sandboxes, driver } = deps;
  const own = (): Promise<VolumeInfo[]> =>
    Promise.all(
      volumes.list().map(async (one) => ({
        ...one,
        node_id: nodeId,
        used_bytes: await volumes.usedBytes(one.name),
        used_by: volumeUsers(sandboxes.list(), one.name),
      })),
    );
  const listAll = async (): Promise<VolumeList> => {
    const unanswered: { node_id: string; reason: string }[] = [];
    const requested = deps.others().map(async (node_id) => {
      try {
        return await deps.fetchVolumes(node_id);
      } catch (error) {
        unanswered.push({ node_id, reason: errorText(error) });
        return [];
      }
    });
    const items = (await Promise.all([own(), ...requested])).flat();
    const key = (one: VolumeInfo) => `${one.name} ${one.node_id === nodeId ? "" : one.node_id}`;
    items.sort((a, b) => (key(a) < key(b) ? -1 : 1));
    return unanswered.length === 0 ? { items } : { items, unanswered };
  };
  const find = async (name: string): Promise<VolumeInfo> => {
    const { items, unanswered = [] } = await listAll();
    const found = items.find((one) => one.name === name);
    if (found !== undefined) return found;
    const silent = unanswered.map((one) => one.node_id).join(", ");
    const hint = silent === "" ? "" : `; it may be on ${silent}, which did not respond`;
    throw new AppError("volume_not_found", `volume ${JSON.stringify(name)} not found${hint}`);
  };
  const findNode = async (name: string): Promise<string | undefined> => {
    if (volumes.has(name)) return undefined;
    return (await listAll()).items.find((one) => one.name === name)?.node_id;
  };
  return {
    own,
    findNode,
    list: listAll,
    get: find,
    async assertHere(mounts) {
      if (mounts.length > 0) assertCapability(driver, "volumes");
      for (const { name } of mounts) {
        if (volumes.has(name)) continue;
        const { node_id } = await find(name);
        const what = `the volume ${name} is on node ${node_id}: start the sandbox there`;
        throw new AppError("volume_elsewhere", what, { meta: { node_id } });
      }
    },
    async create({ name, size_bytes = VOLUME_BYTES.usual }, { actor }) {
      assertCapability(driver, "volumes");
      // Nodes that do not reach each other may still give out a name twice.
      const other = await findNode(name);
      if (other !== undefined) {
        throw new AppError("volume_already_exists", `node ${other} has a volume ${name}`);
      }
      await deps.space.assertWritable();
      await deps.inventory.updateVolume(await volumes.create(name, size_bytes, actor), true);
      return find(name);
    },
    async delete(name) {
      const [user] = volumeUsers(sandboxes.list(), name);
      if (user !== undefined) {
        const what = `sandbox ${user.sandbox_id} has the volume ${name}: delete that first`;
        throw new AppError("volume_in_use", what, { meta: { sandbox_id: user.sandbox_id } });
      }
      await deps.inventory.updateVolume(await volumes.remove(name), false);
    },
  };
}
