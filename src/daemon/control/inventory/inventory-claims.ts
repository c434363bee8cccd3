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
