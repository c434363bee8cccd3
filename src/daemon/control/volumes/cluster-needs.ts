/**
 * Finds the sandboxes of all nodes that need a volume. A deletion closes the volume to new users,
 * and then asks every member. A sandbox is listed on its node, and then announces itself to the
 * volume's node. So at least one of the two sees the other. A member that does not respond cannot
 * have begun to use the volume without that announcement.
 */
import {
  AppError,
  assertVolumeUnneeded,
  listNeededVolumes,
  qualifiedName,
  summarizeSandbox,
  volumeKey,
  withoutMoved,
  type SandboxInfo,
  type SandboxSummary,
  type VolumeInfo,
  type VolumeLoss,
  type VolumeNeed,
} from "../../../domain/index.ts";
import { withServedField } from "../../../migrations/sandboxes/served-label.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";

export interface ClusterNeedsDeps extends NodeDeps<"nodeId"> {
  readonly inventory: Pick<
    Inventory,
    "sandboxes" | "findSandboxes" | "findVolumes" | "onRemoteChange"
  >;
  readonly sandboxes: { listByVolume(key?: string): readonly SandboxInfo[] };
  /** Other members. */
  readonly others: () => readonly string[];
  /** False for a member whose stored inventory is too old to name the volumes of its sandboxes. */
  readonly publishesNeeds: (nodeId: string) => boolean;
  /** Lists at least the node's sandboxes that need the volume, or without a key any volume. */
  readonly fetchSandboxes: (nodeId: string, key?: string) => Promise<readonly SandboxInfo[]>;
}

type Volume = Pick<VolumeInfo, "name" | "project" | "node_id" | "created_at">;

export interface NeedsSurvey {
  readonly needsByKey: ReadonlyMap<string, readonly VolumeNeed[]>;
  /** Members that have not responded. */
  readonly silent: readonly string[];
}

const summarizeUsers = (infos: readonly SandboxInfo[], node_id: string): SandboxSummary[] =>
  infos
    .filter((info) => listNeededVolumes(info).length > 0)
    .map((info) => summarizeSandbox({ ...info, node_id }));

export class ClusterNeeds {
  readonly #deps: ClusterNeedsDeps;
  /** Sandboxes of other nodes whose facts have not arrived yet, by id. */
  readonly #announced = new Map<string, SandboxSummary>();

  constructor(deps: ClusterNeedsDeps) {
    this.#deps = deps;
    deps.inventory.onRemoteChange((item) => {
      if ("sandbox_id" in item && this.#announced.get(item.sandbox_id)?.node_id === item.node_id)
        this.#announced.delete(item.sandbox_id);
    });
  }

  /** Remembers a sandbox of another node, which may fail before the sandbox's fact has left it. */
  note(sandbox: SandboxSummary): void {
    const known = this.#deps.inventory.findSandboxes(sandbox.sandbox_id);
    if (!known.some(({ node_id }) => node_id === sandbox.node_id))
      this.#announced.set(sandbox.sandbox_id, sandbox);
  }

  /** Asks every member. The inventory stands in for those that do not respond. */
  async survey(key?: string): Promise<NeedsSurvey> {
    const { nodeId: self, sandboxes, inventory, others, fetchSandboxes } = this.#deps;
    const silent: string[] = [];
    const own = summarizeUsers(sandboxes.listByVolume(key), self);
    const lists = others().map(async (nodeId) => {
      try {
        const listed = await fetchSandboxes(nodeId, key);
        return summarizeUsers(listed.map(withServedField), nodeId);
      } catch {
        silent.push(nodeId);
        const announced = [...this.#announced.values()].filter(
          (sandbox) => sandbox.node_id === nodeId,
        );
        return [...inventory.sandboxes(nodeId), ...announced];
      }
    });
    const all = [...own, ...(await Promise.all(lists)).flat()];
    const needsByKey = new Map<string, VolumeNeed[]>();
    for (const sandbox of withoutMoved(all, ({ sandbox_id }) => sandbox_id)) {
      const { sandbox_id, node_id, status, project } = sandbox;
      for (const { name, shared } of sandbox.needed_volumes ?? []) {
        const need: VolumeNeed = { sandbox_id, node_id, status, shared };
        if (sandbox.name !== undefined) need.name = sandbox.name;
        if (silent.includes(node_id)) need.unreachable = true;
        const needs = needsByKey.get(qualifiedName(project, name)) ?? [];
        needs.push(need);
        needsByKey.set(qualifiedName(project, name), needs);
      }
    }
    return { needsByKey, silent: silent.sort() };
  }

  withNeeds = (volume: VolumeInfo, survey: NeedsSurvey): VolumeInfo => ({
    ...volume,
    ...this.#describeUse(volume, survey),
  });

  /** @throws AppError volume_in_use; peer_unreachable if the volume's use is unknown */
  async assertUnneeded(volume: Volume, loss: VolumeLoss): Promise<void> {
    const survey = await this.survey(volumeKey(volume));
    // No deletion is forced on a node that is down.
    const offersForce = volume.node_id === this.#deps.nodeId;
    assertVolumeUnneeded({ ...volume, ...this.#describeUse(volume, survey) }, loss, {
      offersForce,
    });
  }

  /** @throws AppError volume_in_use */
  async assertSoleUser(sandboxId: string, keys: readonly string[]): Promise<void> {
    for (const key of keys) {
      const { needsByKey } = await this.survey(key);
      const other = needsByKey.get(key)?.find(({ sandbox_id }) => sandbox_id !== sandboxId);
      if (other === undefined) continue;
      const what = `a rollback would undo what sandbox ${other.sandbox_id} has written to the volume ${key}`;
      const meta = { sandbox_id: other.sandbox_id };
      throw new AppError("volume_in_use", `${what}: delete that sandbox first`, { meta });
    }
  }

  #describeUse(volume: Volume, survey: NeedsSurvey) {
    const unknown = survey.silent.filter((nodeId) => this.#mayHideContainers(nodeId, volume));
    return {
      needed_by: this.#select(volume, survey),
      ...(unknown.length > 0 && { use_unknown_on: unknown }),
    };
  }

  #mayHideContainers(nodeId: string, { project }: Volume): boolean {
    const { inventory, publishesNeeds } = this.#deps;
    if (publishesNeeds(nodeId)) return false;
    return inventory
      .sandboxes(nodeId)
      .some((sandbox) => sandbox.main && sandbox.project === project);
  }

  /** After a partition two nodes may have volumes of one name. A sandbox means its own node's. */
  #select(volume: Volume, { needsByKey }: NeedsSurvey): VolumeNeed[] {
    const duplicates = this.#deps.inventory
      .findVolumes(volumeKey(volume))
      .filter(
        (other) => other.node_id !== volume.node_id && other.created_at !== volume.created_at,
      );
    return (needsByKey.get(volumeKey(volume)) ?? [])
      .filter((need) => !duplicates.some(({ node_id }) => node_id === need.node_id))
      .sort((a, b) => (a.sandbox_id < b.sandbox_id ? -1 : 1));
  }
}
