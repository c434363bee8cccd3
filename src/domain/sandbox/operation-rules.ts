/** What a sandbox must be like for an operation. Its node enforces this, and the page asks first. */
import { qualifiedName } from "../access/ownership.ts";
import { type Role, reaches } from "../access/roles.ts";
import { getArchitecture } from "../base/architectures.ts";
import { AppError } from "../base/errors.ts";
import { listVolumeNames } from "../guest/volumes/mount.ts";
import type { MoveNeeds } from "./move-targets.ts";
import { hasRestartPolicy } from "./restart-policy.ts";
import { endText } from "./sandbox-end.ts";
import type { SandboxInfo } from "./sandbox.ts";
import { refuseEvent, toSandboxModel } from "./state.ts";
import { assertBootConfirmed } from "./unconfirmed-boot.ts";

/** Also accepts a sleeping sandbox. @throws AppError wrong_status */
export function assertRunning({
  sandbox_id,
  status,
  end,
  pause_reason,
}: Pick<SandboxInfo, "sandbox_id" | "status" | "end" | "pause_reason">): void {
  if (status === "RUNNING") return;
  const advice = { PAUSED: ": resume it first", STOPPED: ": start it first" }[status as string];
  const what = `sandbox ${sandbox_id} is ${status}, not RUNNING${advice ?? ""}`;
  const isByNode = end?.exceeded !== undefined || end?.reason === "out_of_memory";
  const why = isByNode ? endText(end) : pause_reason;
  throw new AppError("wrong_status", why === undefined ? what : `${what}; ${why}`);
}

/** A boot takes too long for a waiting request, and would not bring back the processes. */
export const resumesOnUse = ({ auto_resume, shutdown_pause, pause_mode }: SandboxInfo): boolean =>
  (auto_resume === true || shutdown_pause !== undefined) && pause_mode !== "filesystem";

/** @throws AppError wrong_status, sandbox_unavailable */
export function assertResumable(info: SandboxInfo): void {
  const { sandbox_id, status } = info;
  if (status === "STOPPED") {
    const what = `sandbox ${sandbox_id} is STOPPED, and its memory is gone: start it from its disk`;
    const hint = `templatecenter sandbox start ${sandbox_id}`;
    throw new AppError("wrong_status", what, { meta: { hint } });
  }
  if (status !== "PAUSED") throw refuseEvent(toSandboxModel(info), "resume");
  assertBootConfirmed(info);
}

/** @throws AppError wrong_status */
export function assertTimeoutChangeable({ sandbox_id, status }: SandboxInfo): void {
  if (status !== "STOPPED") return;
  const what = `cannot change the timeout of sandbox ${sandbox_id}: it is STOPPED`;
  throw new AppError("wrong_status", what);
}

/** @throws AppError wrong_status, sandbox_unavailable */
export function assertMovable(info: SandboxInfo): void {
  const { sandbox_id: id, note } = info;
  if (info.status === "STARTING") {
    throw new AppError("wrong_status", `sandbox ${id} is STARTING: move it when it runs`);
  }
  if (info.purpose !== undefined) {
    throw new AppError("wrong_status", `sandbox ${id} cannot be moved: it is a temporary guest`);
  }
  if (info.delete_when === "detached") {
    const why = "it ends with its client's connection, which a move would cut";
    throw new AppError("wrong_status", `sandbox ${id} cannot be moved: ${why}`);
  }
  if (note !== undefined)
    throw new AppError("sandbox_unavailable", `sandbox ${id} cannot be moved now: ${note}`);
}

/**
 * Returns what the sandbox needs of the node to which it moves.
 * @param scope the nodes to which its template is limited
 * @param namedBy the role of a caller who names the node
 */
export function toSandboxMoveNeeds(info: SandboxInfo, scope: readonly string[], namedBy?: Role) {
  // An operator who names a node overrules the labels and the template's nodes.
  const isForced = namedBy !== undefined && reaches(namedBy, "admin");
  return {
    architecture: getArchitecture(info),
    hasRestartPolicy: hasRestartPolicy(info),
    isOfProject: info.project !== undefined,
    hidesLocalhost: info.hide_localhost,
    labels: (isForced ? undefined : info.node_labels) ?? {},
    scope: isForced ? [] : scope,
  } satisfies Partial<MoveNeeds>;
}

/**
 * A guest's memory caches the state of its volumes, so restoring the memory would corrupt a volume
 * that was not saved with it.
 * @param operation names what is refused
 * @param isSaved whether the volume is anonymous, and the sandbox has its disk
 * @throws AppError sandbox_has_volumes
 */
export function assertVolumesSaved(
  info: SandboxInfo,
  operation: string,
  isSaved = (name: string) => info.mounts?.some((mount) => mount.name === name && mount.anonymous),
): void {
  const others = listVolumeNames(info)
    .filter((name) => isSaved(name) !== true)
    .map((name) => qualifiedName(info.project, name));
  if (others.length === 0) return;
  const why = `sandbox ${info.sandbox_id} has volumes (${others.join(", ")}), so it allows no ${operation}`;
  const hint = "only anonymous volumes whose disks the sandbox has are copied with the sandbox";
  throw new AppError("sandbox_has_volumes", why, { meta: { hint } });
}

/** @param isUp whether the sandbox's node is up */
export function refuseRecovery(key: string, nodeId: string, isUp: boolean): AppError {
  const why = isUp ? `its node ${nodeId} is up` : "it has no checkpoint on another node";
  return new AppError("wrong_status", `sandbox ${key} cannot be recovered: ${why}`);
}
