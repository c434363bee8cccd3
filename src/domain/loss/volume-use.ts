/** Refuses changes of a volume that its sandboxes would not survive. */
import { qualifiedName } from "../access/ownership.ts";
import { AppError } from "../base/errors.ts";
import type { VolumeInfo, VolumeNeed, VolumeUser } from "../guest/volumes/volume.ts";
import { findLosses, type VolumeLoss } from "./find-losses.ts";

type VolumeUse = Pick<VolumeInfo, "name" | "project" | "needed_by" | "use_unknown_on">;

/** @throws AppError volume_in_use; peer_unreachable if the volume's use is unknown */
export function assertVolumeUnneeded(
  { name, project, needed_by: needs = [], use_unknown_on: [node_id] = [] }: VolumeUse,
  loss: VolumeLoss,
  { offersForce = false } = {},
): void {
  const key = qualifiedName(project, name);
  const [lost] = findLosses({ of: "volume", loss, needs });
  const need = needs.find(({ sandbox_id }) => sandbox_id === lost?.id);
  if (need !== undefined) {
    const mayForce = findLosses({ of: "volume", loss: "forced_delete", needs }).length === 0;
    throw neededError(key, need, loss, mayForce && offersForce);
  }
  if (node_id === undefined) return;
  const what = `the volume ${key} may be in use on node ${node_id}, which does not respond`;
  const advice = "wait for that node, or remove it from the cluster";
  throw new AppError("peer_unreachable", `${what}: ${advice}`, { meta: { node_id } });
}

function neededError(key: string, need: VolumeNeed, loss: VolumeLoss, mayForce: boolean): AppError {
  const { sandbox_id, node_id, unreachable } = need;
  const advice =
    unreachable === true
      ? `its node ${node_id} does not respond`
      : `${loss === "rollback" ? "stop or delete" : "delete"} that first`;
  const what = `sandbox ${sandbox_id} has the volume ${key}: ${advice}`;
  const hint = `the stopped sandbox cannot start without the volume; --force (force=true) deletes the volume anyway`;
  return new AppError("volume_in_use", what, { meta: { sandbox_id, ...(mayForce && { hint }) } });
}

/** @param users the sandboxes that have the disk @throws AppError volume_in_use, with the advice */
export function assertVolumeDetached(
  key: string,
  [user]: readonly VolumeUser[],
  advice: string,
): void {
  if (user === undefined) return;
  const what = `sandbox ${user.sandbox_id} has the volume ${key}: ${advice}`;
  throw new AppError("volume_in_use", what, { meta: { sandbox_id: user.sandbox_id } });
}

/** A disk moves only with the sandbox that has it. @throws AppError volume_in_use */
export const assertVolumeMovable = (key: string, users: readonly VolumeUser[]): void =>
  assertVolumeDetached(key, users, "move that sandbox instead");
