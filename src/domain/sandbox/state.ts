/**
 * The states of a sandbox on its node, and the one function that changes them. `status` and the
 * fields that refine it, in the API and in stored rows, are derived from the state.
 */
import type { Quota } from "../access/quota.ts";
import { AppError } from "../base/errors.ts";
import { withoutFields, withoutUndefined } from "../base/fields.ts";
import type { SandboxEnd } from "../guest/commands/end-reason.ts";
import type { DriverSandbox } from "../guest/driver/runtime-driver.ts";
import { endRun, withNewDeadline, withTimeLimits, withoutTimeLimits } from "./lifetime.ts";
import { carryPendingKills } from "./pending-kills.ts";
import { type PauseMode, type SandboxInfo, endAfter } from "./sandbox.ts";
import { toWantedAfterExit } from "./wanted-changes.ts";

/** Why a sandbox sleeps although it is not idle. */
export type MemoryPause = Pick<SandboxInfo, "pause_reason" | "memory_wait">;

/** The states in which a sandbox remains until something happens to it. */
type SettledState =
  | { readonly kind: "running"; readonly pid?: number }
  | { readonly kind: "asleep"; readonly since: string }
  | { readonly kind: "paused"; readonly since: string; readonly mode?: PauseMode }
  | { readonly kind: "stopped"; readonly pid?: number; readonly end?: SandboxEnd };

export type SandboxState =
  | SettledState
  | { readonly kind: "reserved" | "starting" | "arriving" }
  | {
      readonly kind: "falling_asleep";
      readonly from: SandboxState;
      readonly since: string;
      readonly pause?: MemoryPause;
    }
  | { readonly kind: "restarting" | "leaving"; readonly from: SandboxState }
  | { readonly kind: "left"; readonly to: string }
  /** Has no `end` if the sandbox has never run on this node. */
  | { readonly kind: "deleted"; readonly end?: SandboxEnd };

export type SandboxEvent =
  /** `volumes` are the disks that the guest gets. */
  | { readonly type: "start"; readonly volumes?: SandboxInfo["volumes"] }
  | { readonly type: "restart" | "sleep" | "leave" }
  | { readonly type: "fall_asleep"; readonly pause?: MemoryPause }
  /** A restart, a move or the save before a sleep has failed. */
  | { readonly type: "cancel" }
  /** The driver has started or found a process. */
  | { readonly type: "run"; readonly found: DriverSandbox; readonly timeoutS?: number }
  | { readonly type: "pause"; readonly mode?: PauseMode; readonly reason?: string }
  | { readonly type: "exit"; readonly end: SandboxEnd }
  /** The sandbox continues in the state that `info` describes. */
  | { readonly type: "arrive"; readonly info: SandboxInfo }
  | { readonly type: "depart"; readonly to: string }
  | { readonly type: "delete"; readonly end?: SandboxEnd }
  /** Sets fields that are not derived from the state. `undefined` removes a field. */
  | { readonly type: "update"; readonly fields: Partial<SandboxInfo> };

export interface SandboxModel {
  readonly state: SandboxState;
  /** The sandbox as the API shows it. */
  readonly info: SandboxInfo;
}

const ENDINGS = ["leave", "depart", "delete"] as const;

/** What each state means, and the events that it accepts. Printed in docs/reference/states.md. */
export const SANDBOX_STATES: Readonly<
  Record<SandboxState["kind"], { meaning: string; accepts: readonly SandboxEvent["type"][] }>
> = {
  reserved: {
    meaning: "Its id and name are taken while it waits for quota and memory.",
    accepts: ["start", "delete"],
  },
  starting: { meaning: "Its first process is starting.", accepts: ["run", "delete"] },
  running: {
    meaning: "It has a process.",
    accepts: ["update", "run", "fall_asleep", "pause", "exit", ...ENDINGS],
  },
  falling_asleep: {
    meaning: "It is being saved, because it is idle or its node lacks memory.",
    accepts: ["sleep", "cancel"],
  },
  asleep: {
    meaning:
      "It is saved, its timeout runs, and any use wakes it. After a lack of memory, its node wakes it.",
    accepts: ["update", "run", "pause", "exit", ...ENDINGS],
  },
  paused: {
    meaning: "It is saved, and its timeout does not run.",
    // A sandbox that slept before its project's suspension sleeps again afterwards.
    accepts: ["update", "run", "sleep", "exit", ...ENDINGS],
  },
  stopped: {
    meaning: "Only its disk is left.",
    // After a crash during a restart, the next daemon may find the sandbox running or paused.
    accepts: ["update", "restart", "run", "pause", ...ENDINGS],
  },
  restarting: { meaning: "It is booting from its disk.", accepts: ["run", "cancel"] },
  leaving: {
    meaning: "Its move to another node is not decided yet.",
    accepts: ["update", "cancel", "depart"],
  },
  arriving: {
    meaning: "Its files are coming from another node or from a checkpoint.",
    accepts: ["arrive"],
  },
  left: { meaning: "Another node owns it.", accepts: [] },
  deleted: { meaning: "Its files are removed.", accepts: [] },
};

/** Reports whether the node has a row for a sandbox in this state, and lists the sandbox. */
export const isListed = ({ kind }: SandboxState): boolean =>
  kind !== "reserved" && kind !== "arriving" && kind !== "left" && kind !== "deleted";

export const isAsleep = ({ status, asleep_since }: SandboxInfo): boolean =>
  status === "RUNNING" && asleep_since !== undefined;

export const hasProcess = (info: SandboxInfo): boolean =>
  info.status === "RUNNING" && !isAsleep(info);

const DERIVED_FIELDS = ["pid", "asleep_since", "paused_at", "pause_mode", "end"] as const;

function deriveFields(
  state: SandboxState,
): Pick<SandboxInfo, "status" | (typeof DERIVED_FIELDS)[number]> {
  switch (state.kind) {
    case "reserved":
    case "starting":
    case "restarting":
    case "arriving":
      return { status: "STARTING" };
    case "running":
      return { status: "RUNNING", pid: state.pid };
    case "asleep":
      return { status: "RUNNING", asleep_since: state.since };
    case "paused":
      return { status: "PAUSED", paused_at: state.since, pause_mode: state.mode };
    case "stopped":
      return { status: "STOPPED", pid: state.pid, end: state.end };
    case "falling_asleep":
    case "leaving":
      return deriveFields(state.from);
    case "left":
      return { status: "DELETED" };
    case "deleted":
      return { status: "DELETED", end: state.end };
  }
}

/** Reads the state from a stored row, or from another node's description. */
function readState(info: SandboxInfo): SandboxState {
  const { pid, end, asleep_since: since } = info;
  switch (info.status) {
    case "STARTING":
      return { kind: "starting" };
    case "RUNNING":
      return since === undefined ? { kind: "running", pid } : { kind: "asleep", since };
    case "PAUSED":
      return { kind: "paused", since: info.paused_at ?? info.created_at, mode: info.pause_mode };
    case "STOPPED":
      return { kind: "stopped", pid, end };
    case "DELETED":
      return { kind: "deleted", end };
  }
}

export const toSandboxModel = (info: SandboxInfo, state = readState(info)): SandboxModel => ({
  state,
  info: withoutUndefined({ ...withoutFields(info, ...DERIVED_FIELDS), ...deriveFields(state) }),
});

/** Describes the sandbox as the next daemon must find it after a crash. */
export function toStoredInfo({ state, info }: SandboxModel): SandboxInfo {
  // A daemon that finds a STARTING row deletes the sandbox.
  if (state.kind === "restarting") return toSandboxModel(info, state.from).info;
  // A daemon that finds saved memory without this field takes the sandbox for paused.
  return state.kind === "falling_asleep"
    ? { ...info, ...state.pause, asleep_since: state.since }
    : info;
}

/** The error for an event or a request that the sandbox's state does not allow. */
export function refuseEvent({ info }: SandboxModel, event: string): AppError {
  const subject = `sandbox ${info.sandbox_id}`;
  const meta = { subject, actual: info.status, event, allowed: REQUESTS[info.status] };
  const what = `${subject} is ${info.status}, which does not allow "${event}"`;
  return new AppError("wrong_status", what, { meta });
}

/** The released values of `allowed` in that error. */
const REQUESTS = {
  STARTING: ["run", "delete"],
  RUNNING: ["pause", "end", "delete"],
  PAUSED: ["resume", "delete"],
  STOPPED: ["start", "delete"],
  DELETED: [],
};

/**
 * Returns the sandbox after the event.
 * @param limits the limits of the sandbox's project, which may shorten its deadlines
 * @throws AppError wrong_status if the state does not accept the event
 */
export function transition(
  model: SandboxModel,
  event: SandboxEvent,
  nowMs: number,
  limits: Quota = {},
): SandboxModel {
  if (!SANDBOX_STATES[model.state.kind].accepts.includes(event.type)) {
    throw refuseEvent(model, event.type);
  }
  const { state, info } = applyEvent(model, event, nowMs);
  const setsFields = event.type === "update" || event.type === "arrive";
  const next = setsFields ? info : carryPendingKills(model.info, info);
  return { state, info: withTimeLimits(next, limits, nowMs) };
}

/** A move that fails leaves a sandbox paused as it was. */
const KEEPS_PAUSE: readonly SandboxEvent["type"][] = ["leave", "cancel"];

const findKeptEnd = ({ shutdown_pause: pause }: SandboxInfo, nowMs: number): string | undefined =>
  pause?.end_at ?? endAfter(nowMs, pause?.left_s);

function applyEvent(model: SandboxModel, event: SandboxEvent, nowMs: number): SandboxModel {
  const { state } = model;
  if (event.type === "update") return toSandboxModel({ ...model.info, ...event.fields }, state);
  // A note describes a problem of the state that ends now.
  const info = withoutFields(
    model.info,
    "note",
    ...(KEEPS_PAUSE.includes(event.type) ? [] : (["pause_reason", "memory_wait"] as const)),
  );
  const since = new Date(nowMs).toISOString();
  switch (event.type) {
    case "start":
      return toSandboxModel(
        { ...info, volumes: event.volumes ?? info.volumes },
        { kind: "starting" },
      );
    case "restart":
      return toSandboxModel(info, { kind: "restarting", from: state });
    case "fall_asleep":
      return toSandboxModel(info, {
        kind: "falling_asleep",
        from: state,
        since,
        pause: event.pause,
      });
    case "sleep": {
      const continued = state.kind === "paused" && {
        shutdown_pause: undefined,
        end_at: findKeptEnd(info, nowMs) ?? endAfter(nowMs, info.timeout_s),
      };
      const pause = state.kind === "falling_asleep" && state.pause;
      return toSandboxModel({ ...info, ...continued, ...pause }, { kind: "asleep", since });
    }
    case "leave":
      return toSandboxModel(info, { kind: "leaving", from: state });
    case "cancel":
      return toSandboxModel(info, "from" in state ? state.from : state);
    case "run": {
      const { found, timeoutS } = event;
      const own = withProcess(state.kind === "restarting" ? { ...info, timings: {} } : info, found);
      const isNewRun = info.status === "STARTING" || info.status === "PAUSED";
      const timed = isNewRun ? withNewDeadline(own, nowMs, timeoutS) : own;
      // Its owner has not asked for a shutdown's pause, so that pause does not renew the timeout.
      const end_at = isNewRun && timeoutS === undefined ? findKeptEnd(info, nowMs) : undefined;
      const running = {
        ...withoutFields(timed, "shutdown_pause", "restart_error"),
        ...(end_at && { end_at }),
        ...(info.wanted?.resumes && { wanted: withoutFields(info.wanted, "resumes") }),
      };
      return toSandboxModel(running, { kind: "running", pid: found.pid });
    }
    case "pause": {
      const ended = withoutFields(endRun(info, since), "end_at", "recovered");
      const mode = event.mode === "full" ? undefined : event.mode;
      return toSandboxModel(
        { ...ended, pause_reason: event.reason },
        { kind: "paused", since, mode },
      );
    }
    case "exit": {
      const ended = withoutFields(endRun(withoutTimeLimits(info), event.end.at), "shutdown_pause");
      const wanted = toWantedAfterExit(info);
      return toSandboxModel(
        { ...ended, wanted },
        { kind: "stopped", pid: info.pid, end: event.end },
      );
    }
    case "arrive":
      return toSandboxModel(event.info);
    case "depart":
      return toSandboxModel(info, { kind: "left", to: event.to });
    case "delete": {
      // A stopped sandbox keeps the reason for which it has stopped.
      const end = info.end ?? event.end;
      const ended = withoutFields(
        endRun(withoutTimeLimits(info), end?.at ?? since),
        "end_at",
        "wanted",
      );
      return toSandboxModel({ ...ended, ports: {} }, { kind: "deleted", end });
    }
  }
}

function withProcess(info: SandboxInfo, found: DriverSandbox): SandboxInfo {
  // The driver has lost its record, so the origin and the ports come from the row.
  if (found.hasLostRecord === true) return { ...info, note: found.note };
  return {
    ...info,
    note: found.note,
    snapshot_id: found.snapshotId,
    guest_subnet: found.subnet,
    max_cpu_count: found.maxSize?.cpus ?? info.max_cpu_count,
    max_memory_mib: found.maxSize?.memoryMib ?? info.max_memory_mib,
    ports: { ...found.ports },
    timings: { ...info.timings, ...found.timings },
  };
}
