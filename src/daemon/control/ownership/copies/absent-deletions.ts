/**
 * Deletes sandboxes and volumes whose node is down. One change of the owner record hides the subject
 * in every inventory. If the node returns, `StaleCopies` removes the subject there.
 */
import {
  NETWORKS_BY_MEMBER,
  AppError,
  assertMayWorkIn,
  isAppError,
  isNodeHolder,
  isSandboxSummary,
  markDeleted,
  mayTakeOver,
  networkKey,
  parseReference,
  qualifiedName,
  timestampNow,
  toSandboxInfo,
  volumeKey,
  type CallContext,
  type InventoryItem,
  type NetworkMember,
  type OwnerRecord,
  type SandboxSummary,
  type VolumeSummary,
} from "../../../../domain/index.ts";
import { itemRecordId, type SubjectKind } from "../../inventory/saved-index.ts";
import type { DeletionNotice } from "./copy-rpc.ts";
import type { CopyDeps } from "./deps.ts";
import { toLabel } from "./takeovers.ts";

const SYNC_MS = 2_000;

function refusal(item: InventoryItem, why: string, hint?: string): AppError {
  const what = `${toLabel(item)} is on ${item.node_id}, which does not respond: ${why}`;
  return new AppError("peer_unreachable", what, {
    meta: { nodes: [item.node_id], ...(hint && { hint }) },
  });
}

export class AbsentDeletions {
  readonly #deps: CopyDeps;

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  /** Returns the sandbox if its deletion has to do without its node. */
  findSandbox = (reference: string) =>
    this.#find("sandbox", reference) as SandboxSummary | undefined;
  findVolume = (reference: string) => this.#find("volume", reference) as VolumeSummary | undefined;

  /** @throws AppError sandbox_not_found, forbidden, peer_unreachable */
  async deleteSandbox(
    item: SandboxSummary,
    { actor, caller }: CallContext,
    { volumes = false } = {},
  ): Promise<void> {
    const { cleanupPlans, clock } = this.#deps;
    const { sandbox_id, node_id, project } = item;
    if (caller !== undefined) assertMayWorkIn(caller, item);
    // The role `use` can neither create nor delete volumes.
    const withVolumes = (volumes && caller?.role !== "use") || item.delete_when !== undefined;
    const remove = async () => {
      const holders = await this.#mark(item, (record) =>
        this.#assertNoVolumeLost(item, record, withVolumes),
      );
      const detail = `deleted by ${actor} while its node ${node_id} was down`;
      const end = { reason: "killed", detail, at: timestampNow(clock) } as const;
      const ended = { sandbox_id, node_id, project, end };
      this.#announce(ended, item);
      await this.#leaveNetworks(item);
      await this.#notify(item, holders, ended);
    };
    await (withVolumes ? cleanupPlans.withAnonymousVolumes(toSandboxInfo(item), remove) : remove());
    await cleanupPlans.awaitCleanup(sandbox_id);
  }

  /** @throws AppError volume_in_use, peer_unreachable */
  async deleteVolume(item: VolumeSummary, { ifUnused = false } = {}): Promise<void> {
    const { volumeService, inventory } = this.#deps;
    // The node may only be cut off, and may have given the volume to a sandbox since.
    if (ifUnused) throw refusal(item, "its use is unknown");
    // A sandbox that was stopped may have started since, so every need counts.
    await volumeService.assertUnneeded(item, "delete");
    for (const [, { saved }] of inventory.saved.list()) {
      if (!isSandboxSummary(saved.item) || !saved.volumes.includes(volumeKey(item))) continue;
      const what = `${toLabel(saved.item)} has the ${toLabel(item)}: delete that first`;
      throw new AppError("volume_in_use", what, { meta: { sandbox_id: saved.item.sandbox_id } });
    }
    await this.#notify(item, await this.#mark(item));
  }

  /** Resolves when this node knows of a deletion that another member has made. */
  async hear({ record_id, from, ended }: DeletionNotice): Promise<void> {
    const { inventory, cluster } = this.#deps;
    if (inventory.saved.get(record_id)?.deleted_by === undefined)
      await cluster.replication.syncWith(from, { timeoutMs: SYNC_MS });
    if (ended !== undefined) this.#announce(ended);
  }

  #find(kind: SubjectKind, reference: string): InventoryItem | undefined {
    const { inventory } = this.#deps;
    const { key, nodeId: named } = parseReference(reference);
    const isMeant = ({ node_id }: InventoryItem) => node_id === (named ?? node_id);
    const listed = [
      ...(kind === "sandbox" ? inventory.findSandboxes(key) : inventory.findVolumes(key)),
    ].filter(isMeant);
    if (listed.some(({ node_id }) => this.#isUp(node_id))) return undefined;
    // Only its checkpoint is left of a subject whose node was removed.
    const saved = inventory.saved
      .find(kind, key)
      .flatMap((id) => inventory.saved.get(id)?.saved?.item ?? []);
    const all = listed.length > 0 ? listed : saved.filter(isMeant);
    const [last] = all.toSorted((a, b) => (b.move_count ?? 0) - (a.move_count ?? 0));
    if (last === undefined || new Set(all.map(itemRecordId)).size > 1) return undefined;
    const record = inventory.saved.get(itemRecordId(last));
    const item =
      record !== undefined && record.epoch > (last.move_count ?? 0)
        ? { ...last, node_id: record.node_id, move_count: record.epoch }
        : last;
    const isTakenOver = named === undefined && record !== undefined && this.#needsTakeover(record);
    return this.#isUp(item.node_id) || isTakenOver ? undefined : item;
  }

  /** A takeover rescues a sandbox's volumes. */
  #needsTakeover(record: OwnerRecord): boolean {
    const { saved } = record;
    if (saved === undefined || !mayTakeOver(record)) return false;
    if (!saved.holders.some((holder) => !isNodeHolder(holder) || this.#isUp(holder))) return false;
    return saved.volumes.length > 0;
  }

  #isUp(nodeId: string): boolean {
    const { nodes, isUp } = this.#deps;
    return nodeId === nodes.self || (nodes.isMember(nodeId) && isUp(nodeId));
  }

  /** A volume outlives its sandbox, so its last copy must not go with the sandbox's checkpoint. */
  #assertNoVolumeLost(
    item: SandboxSummary,
    record: OwnerRecord | undefined,
    withVolumes: boolean,
  ): void {
    const { inventory, nodes } = this.#deps;
    const { volumes = [], holders = [] } = record?.saved ?? {};
    if (!holders.some((holder) => !isNodeHolder(holder) || nodes.isMember(holder))) return;
    const deleted = (item.mounts ?? []).flatMap(({ name, anonymous }) =>
      withVolumes && anonymous ? qualifiedName(item.project, name) : [],
    );
    const key = volumes.find(
      (volume) => !deleted.includes(volume) && inventory.saved.find("volume", volume).length === 0,
    );
    if (key === undefined) return;
    const hint = `first run: templatecenter sandbox recover ${item.sandbox_id} --accept-data-loss`;
    throw refusal(item, `its checkpoint has the only other copy of the volume ${key}`, hint);
  }

  /** @returns the holders of the checkpoint that the subject had */
  async #mark(
    item: InventoryItem,
    check?: (record: OwnerRecord | undefined) => void,
  ): Promise<readonly string[]> {
    const { owners, nodes, log } = this.#deps;
    const { node_id, move_count: epoch = 0 } = item;
    let holders: readonly string[] = [];
    await owners
      .update(itemRecordId(item), (record) => {
        if (record?.deleted_by !== undefined) return undefined;
        if (this.#isUp(node_id) || (record?.epoch ?? 0) > epoch)
          throw new AppError(
            "peer_unreachable",
            `${toLabel(item)} has just returned or moved: try again`,
          );
        check?.(record);
        holders = record?.saved?.holders ?? [];
        return markDeleted(record, { node_id, epoch }, nodes.self);
      })
      .catch((error: unknown) => {
        if (!isAppError(error, "no_quorum")) throw error;
        throw refusal(item, `a deletion without that node needs a quorum (${error.message})`);
      });
    log.info("deleted while its node is down", { subject: toLabel(item), node: node_id });
    return holders;
  }

  /** @param last given on one node only, which then reports the end to webhooks */
  #announce(
    { node_id, ...ended }: NonNullable<DeletionNotice["ended"]>,
    last?: SandboxSummary,
  ): void {
    const data = { ...ended, deleted: true, ...(last && { last: toSandboxInfo(last) }) };
    this.#deps.hub.publish("sandbox", ended.sandbox_id, data, node_id);
  }

  /** After a failure, the networks' own sweep removes the member. */
  async #leaveNetworks({ sandbox_id, created_at }: SandboxSummary): Promise<void> {
    const { records } = this.#deps;
    const stays = (member: NetworkMember) =>
      member.sandbox_id !== sandbox_id || member.created_at !== created_at;
    const joined = records
      .index(NETWORKS_BY_MEMBER)
      .list(sandbox_id)
      .filter(({ members }) => !members.every(stays));
    await Promise.allSettled(
      joined.map((network) =>
        records.update(
          "network",
          networkKey(network),
          (now) => now && { ...now, members: now.members.filter(stays) },
        ),
      ),
    );
  }

  /**
   * Gossip brings the record as well, but the caller's next request may come first, and any member
   * can refuse that request for the subject's name, quota or template.
   */
  async #notify(
    item: InventoryItem,
    holders: readonly string[],
    ended?: DeletionNotice["ended"],
  ): Promise<void> {
    const { client, members } = this.#deps;
    const record_id = itemRecordId(item);
    const others = members.others().filter((id) => this.#isUp(id));
    await Promise.allSettled([
      ...others.map((id) => client.call(id, "deleted", { record_id, from: members.self, ended })),
      ...holders
        .filter((id) => this.#isUp(id))
        .map((id) => client.call(id, "collect", { record_id })),
    ]);
  }
}
