/** Finds what the cluster would lose with a member, from what the member has last published. */
import {
  AppError,
  LOST_KINDS,
  countLost,
  findLosses,
  isBuiltinImage,
  isSandboxSummary,
  lostItemText,
  lostNames,
  toLostItem,
  toLostKind,
  volumeKey,
  withoutMoved,
  type InventoryItem,
  type Loss,
  type LostItem,
  type SandboxSummary,
  type SecretKeyStatus,
} from "../../../domain/index.ts";
import { PullChecks, type PullCheckDeps } from "../artifacts/pull-checks.ts";
import { isPinned } from "../artifacts/pulled-images.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { itemRecordId } from "../inventory/saved-index.ts";
import { listReplicas } from "../records/records.ts";

const MAX_NAMED = 5;
const NEVER_ABORTED = new AbortController().signal;

export interface NodeLossDeps
  extends PullCheckDeps, NodeDeps<"catalog" | "records" | "nodes" | "isUp"> {
  readonly inventory: Pick<
    Inventory,
    | "saved"
    | "sandboxes"
    | "volumes"
    | "findSandboxes"
    | "findVolumes"
    | "hasExpired"
    | "expiredSandboxes"
  >;
  readonly isInBucket: (templateId: string) => boolean;
  readonly checkKeys: () => Promise<readonly SecretKeyStatus[]>;
  /** Sandboxes that are not durable keep no member. */
  readonly acceptsSandboxLoss: boolean;
}

export interface LostWithNode {
  readonly items: readonly LostItem[];
  /** The sandboxes of which nothing is left. */
  readonly sandboxes: readonly SandboxSummary[];
  /** The sandboxes that have timed out since the node is down, which are no loss. */
  readonly expired?: readonly SandboxSummary[];
}

/** Returns the sandbox of a loss, if no copy of that sandbox is left. */
const findGoneSandbox = ({ item, copied_at }: Loss): SandboxSummary | undefined =>
  item !== undefined && isSandboxSummary(item) && copied_at === undefined ? item : undefined;

const toRefusal = (names: readonly string[]): AppError =>
  new AppError(
    "data_would_be_lost",
    `it stays a member, because no node that is up has what it has: ${names.join(", ")}`,
  );

export class NodeLosses {
  readonly #deps: NodeLossDeps;
  readonly #pullChecks: PullChecks;

  constructor(deps: NodeLossDeps) {
    this.#deps = deps;
    this.#pullChecks = new PullChecks(deps);
  }

  /** @param isCounted reports whether the copies of another member count */
  list(nodeId: string, isCounted: (nodeId: string) => boolean = () => true): Loss[] {
    const { catalog, records, nodes, inventory, isInBucket } = this.#deps;
    const imports = [...records.list("job")].filter(({ operation }) => operation === "IMPORT");
    const items = [...inventory.sandboxes(nodeId), ...inventory.volumes(nodeId)].filter(
      (item) => this.#matters(item) && !inventory.hasExpired(item),
    );
    const losses = findLosses({
      of: "node",
      nodeId,
      stays: (other) => other !== nodeId && nodes.isMember(other) && isCounted(other),
      templates: records.list("template"),
      findArtifact: (id) => records.get("artifact", id),
      listReplicas: (id) => listReplicas(catalog, id),
      listHolders: (id) =>
        [...catalog.list("holding", { id })].flatMap(({ owner, value }) =>
          value?.complete === true ? [owner] : [],
        ),
      isInBucket,
      imported: new Set(imports.map((job) => job.template_id)),
      items: new Map(items.map((item) => [itemRecordId(item), item])),
      checkpoints: inventory.saved.list(),
    });
    const rank = (loss: Loss) => LOST_KINDS.indexOf(toLostKind(toLostItem(loss)));
    return losses.sort((a, b) => rank(a) - rank(b));
  }

  /**
   * Lists what an operator has to accept beside the node's own sandboxes and volumes, for which the
   * node itself is asked.
   */
  async listOnlyCopies(nodeId: string): Promise<Loss[]> {
    const losses = this.list(nodeId);
    const own = losses.flatMap(({ item }) => (item?.node_id === nodeId ? item : []));
    // The node's contents call an object copied even if the copy's holder is no member any more.
    const inContents = new Set<InventoryItem | undefined>(
      this.#deps.inventory.saved.markCopied(nodeId, own).filter((item) => item.is_copied !== true),
    );
    const copies: Loss[] = [];
    for (const loss of losses) {
      if (inContents.has(loss.item)) continue;
      const isNeeded = loss.source === undefined || loss.isReadOnDemand === true;
      if (isNeeded || (await this.#findPullFailure(loss)) !== undefined) copies.push(loss);
    }
    return copies;
  }

  /** Describes everything that goes with the node. */
  report(nodeId: string, losses = this.list(nodeId)): LostWithNode {
    const expired = this.#deps.inventory.expiredSandboxes(nodeId);
    return {
      items: losses.map(toLostItem),
      sandboxes: losses.flatMap((loss) => findGoneSandbox(loss) ?? []),
      expired: expired.filter((sandbox) => this.#matters(sandbox)),
    };
  }

  /**
   * Like `report`, for a removal without an operator. Only copies on members that are up count, so
   * that of several absent members not each relies on another.
   * @throws AppError data_would_be_lost
   */
  async reportAcceptable(nodeId: string, signal?: AbortSignal): Promise<LostWithNode> {
    const { checkKeys, isUp } = this.#deps;
    const keys = (await checkKeys()).filter(({ state }) => state === "unknown");
    const losses = this.list(nodeId, isUp);
    const needed = losses.filter((loss) => !this.#mayGiveUp(loss)).map(toLostItem);
    const names = [
      ...keys.map(({ keyId }) => `perhaps secret-keys/${keyId}`),
      ...lostNames({ items: needed, counts: countLost(needed) }, MAX_NAMED),
    ];
    if (names.length > 0) throw toRefusal(names);
    for (const loss of losses) {
      const failure = await this.#findPullFailure(loss, signal);
      if (failure === undefined) continue;
      const name = lostItemText(toLostItem(loss));
      throw toRefusal([`${name}, which cannot be pulled again: ${failure}`]);
    }
    // The next start pulls an on-demand image again, so nobody has to act on its loss.
    const reported = losses.filter(({ isReadOnDemand }) => isReadOnDemand !== true);
    return this.report(nodeId, reported);
  }

  #mayGiveUp(loss: Loss): boolean {
    const { records, acceptsSandboxLoss } = this.#deps;
    const sandbox = findGoneSandbox(loss);
    if (sandbox !== undefined) return acceptsSandboxLoss && sandbox.durable !== true;
    const template = loss.source && records.get("template", loss.id);
    return template !== undefined && !isPinned(this.#deps, template);
  }

  /** An image may have been withdrawn, or pulled with a password that no node has saved. */
  async #findPullFailure({ source }: Loss, signal = NEVER_ABORTED): Promise<string | undefined> {
    if (source === undefined || isBuiltinImage(source.source_image_ref)) return undefined;
    return this.#pullChecks.findFailure(source, signal);
  }

  /** Nothing is lost with a temporary guest, or with what a move has left behind. */
  #matters(item: InventoryItem): boolean {
    const { inventory } = this.#deps;
    if (isSandboxSummary(item) && item.purpose !== undefined) return false;
    const all: readonly InventoryItem[] = isSandboxSummary(item)
      ? inventory.findSandboxes(item.sandbox_id)
      : inventory.findVolumes(volumeKey(item));
    return withoutMoved([...new Set([...all, item])], itemRecordId).includes(item);
  }
}
