/** The claims for the ids and names of sandboxes and volumes, whose objects the inventory lists. */
import { AppError, isSandboxSummary, sandboxKeys, volumeKey } from "../../../domain/index.ts";
import { Claims, type ClaimDeps, type Claimant } from "./claims.ts";
import type { FactDeposits } from "./fact-deposits.ts";
import type { Inventory } from "./inventory.ts";
import { NameDirectory, type NameDirectoryDeps } from "./name-directory.ts";

export interface InventoryClaimDeps
  extends ClaimDeps, Omit<NameDirectoryDeps, "getKeys" | "assertStarted"> {
  readonly inventory: Pick<
    Inventory,
    "findSandboxes" | "findVolumes" | "sandboxes" | "volumes" | "onRemoteChange"
  >;
  readonly factDeposits: Pick<FactDeposits, "onDeposit">;
}

/** @param assertStarted throws while this node does not know its objects */
export function createInventoryClaims(deps: InventoryClaimDeps, assertStarted: () => void) {
  const { inventory, members } = deps;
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
  deps.factDeposits.onDeposit((keys, nodeId) => sandboxes.noteClaim(keys, nodeId));
  const describe = (claims: Claims, listKeys: () => string[]) => ({
    list: claims.list,
    listOwn: () => [...listKeys(), ...claims.listClaimed()],
    noteClaim: claims.noteClaim.bind(claims),
  });
  const keys = {
    sandbox: describe(sandboxes, () => inventory.sandboxes(members.self).flatMap(sandboxKeys)),
    volume: describe(volumes, () => inventory.volumes(members.self).map(volumeKey)),
  };
  const directory = new NameDirectory({ ...deps, getKeys: (kind) => keys[kind], assertStarted });
  return { sandboxes, volumes, directory };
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
