/**
 * Kills of processes that wait until a saved guest runs again. After a boot or a rollback the same
 * numbers mean other processes. So the kills name the save or the VM that they are meant for.
 */
import { AppError } from "../base/errors.ts";
import { withoutFields } from "../base/fields.ts";
import type { SandboxInfo } from "./sandbox.ts";

/** More than the commands that a guest can run at once. */
const MAX_PENDING_KILLS = 1_000;

/** False if the sandbox has no memory, or is about to boot without its memory. */
export const mayHaveCommands = ({ status, pause_mode, wanted }: SandboxInfo): boolean =>
  status === "RUNNING" ||
  (status === "PAUSED" && pause_mode !== "filesystem" && wanted?.resumes !== true);

const findSaveTime = (info: SandboxInfo) => info.paused_at ?? info.asleep_since;

const identifyGuest = (info: SandboxInfo): string => findSaveTime(info) ?? String(info.pid);

export const listPendingKills = (info: SandboxInfo): readonly number[] =>
  info.pending_kills && info.pending_kills.guest === identifyGuest(info)
    ? info.pending_kills.pids
    : [];

/** @throws AppError wrong_status if too many kills wait */
export function addPendingKill(info: SandboxInfo, pid: number): Pick<SandboxInfo, "pending_kills"> {
  const pids = [...new Set([...listPendingKills(info), pid])];
  if (pids.length <= MAX_PENDING_KILLS)
    return { pending_kills: { pids, guest: identifyGuest(info) } };
  const what = `${MAX_PENDING_KILLS} kills already wait for sandbox ${info.sandbox_id}`;
  throw new AppError("wrong_status", `${what}: resume it first`);
}

/** Keeps the kills through a change of state that keeps the guest's memory, and else drops them. */
export function carryPendingKills(before: SandboxInfo, after: SandboxInfo): SandboxInfo {
  if (after.pending_kills === undefined) return after;
  const pids = [...listPendingKills(before)];
  const isOtherVm =
    (findSaveTime(before) ?? findSaveTime(after)) === undefined && before.pid !== after.pid;
  if (pids.length === 0 || isOtherVm || !mayHaveCommands(before) || !mayHaveCommands(after))
    return withoutFields(after, "pending_kills");
  return { ...after, pending_kills: { pids, guest: identifyGuest(after) } };
}
