/** The claims for the ids and names of sandboxes and volumes, whose objects the inventory lists. */
import { AppError, isSandboxSummary, sandboxKeys, volumeKey } from "../../../domain/index.ts";
import { Claims, type ClaimDeps, type Claimant } from "./claims.ts";
import type { Inventory } from "./inventory.ts";

interface InventoryClaimDeps extends ClaimDeps {
  readonly inventory: Pick<Inventory, "findSandboxes" | "findVolumes" | "onRemoteChange">;
}

export function createInventoryClaims(deps: InventoryClaimDeps) {
  const { inventory } = deps;
  const sandboxes = new Claims(deps, "sandbox", {
    find: (key) =>
      inventory.findSandboxes(key).map(({ node_id, sandbox_id, status }) => ({
        key,
        node_id,
        sandbox_id,
        // A start that fails, or that a crash interrupts, is undone.
        is_pending: status === "STARTING",
      })),
    toTakenError: (claimant, where) => toTakenError("sandbox", claimant, where),
  });
  const volumes = new Claims(deps, "volume", {
    find: (key) =>
      inventory.findVolumes(key).map(({ node_id }) => ({ key, node_id, is_pending: false })),
    toTakenError: (claimant, where) => toTakenError("volume", claimant, where),
  });
  inventory.onRemoteChange((item) => {
    if (!isSandboxSummary(item)) volumes.forgetGrant(volumeKey(item), item.node_id);
    else if (item.status !== "DELETED")
      for (const key of sandboxKeys(item)) sandboxes.forgetGrant(key, item.node_id);
  });
  return { sandboxes, volumes };
}

/** Adds `is_pending` to a response of 0.4.0, which lists a claim without the id of a sandbox. */
export function completeSandboxClaimants(holders: readonly Claimant[]): Claimant[] {
  const isClaimed = ({ key, node_id }: Claimant): boolean =>
    holders.some(
      (one) => one.key === key && one.node_id === node_id && one.sandbox_id === undefined,
    );
  return holders.map((one) => ({ ...one, is_pending: one.is_pending ?? isClaimed(one) }));
}

/**
 * Adds `is_pending` to a response of 0.4.0, which lists a claim like a volume.
 * @param hasVolume asks the node that has responded
 */
export async function completeVolumeClaimants(
  holders: readonly Claimant[],
  nodeId: string,
  hasVolume: () => Promise<boolean>,
): Promise<Claimant[]> {
  const isUnclear = holders.some((one) => one.node_id === nodeId && one.is_pending === undefined);
  const exists = isUnclear && (await hasVolume().catch(() => false));
  return holders.map((one) => ({
    ...one,
    is_pending: one.is_pending ?? !(exists && one.node_id === nodeId),
  }));
}

function toTakenError(
  kind: "sandbox" | "volume",
  claimant: Claimant,
  where: "here" | "up" | "down",
): AppError {
  const { key, node_id, sandbox_id = key } = claimant;
  const place = where === "down" ? `node ${node_id}, which does not respond` : `node ${node_id}`;
  const hint = `choose another name; this one is free again when its ${kind} is deleted or ${node_id} is removed`;
  const meta = { node_id, ...(where === "down" ? { hint } : {}) };
  if (kind === "volume") {
    return new AppError("volume_already_exists", `volume ${key} already exists on ${place}`, {
      meta,
    });
  }
  const text =
    where === "here"
      ? `sandbox ${key} already exists`
      : sandbox_id === key
        ? `sandbox ${key} already exists on ${place}`
        : `the name ${key} belongs to sandbox ${sandbox_id} on ${place}`;
  return new AppError("sandbox_already_exists", text, { meta });
}
