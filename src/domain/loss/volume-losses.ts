/** The part of `findLosses` for a volume: the sandboxes that would lose its files. */
import type { VolumeNeed } from "../guest/volumes/volume.ts";
import type { Loss } from "./loss.ts";

export type VolumeLoss = "rollback" | "delete" | "forced_delete";

export interface VolumeRemoval {
  readonly of: "volume";
  readonly loss: VolumeLoss;
  readonly needs: readonly VolumeNeed[];
}

/** A sandbox of a node that does not respond may have started since its last report. */
const mayRun = ({ status, shared, unreachable }: VolumeNeed): boolean =>
  unreachable === true ? shared : status !== "STOPPED";

/** Lists running sandboxes first. A stopped sandbox survives a rollback, but not a deletion. */
export function findVolumeLosses({ loss, needs }: VolumeRemoval): Loss[] {
  const isLostWhileStopped = ({ shared }: VolumeNeed) =>
    loss === "delete" || (loss === "forced_delete" && shared);
  return [
    ...needs.filter(mayRun),
    ...needs.filter((need) => !mayRun(need) && isLostWhileStopped(need)),
  ].map(({ sandbox_id, name }) => ({ kind: "sandbox", id: sandbox_id, name }));
}
