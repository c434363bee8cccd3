/** Combines a sandbox's row with what was found on this host. */
import {
  assertCapability,
  choosesSize,
  endRun,
  toMaxSize,
  toGuestSize,
  toGuestSpec,
  withoutTimeLimits,
  type DriverSandbox,
  type DriverSnapshot,
  type RunSandboxRequest,
  type RuntimeDriver,
  type SandboxEnd,
  type SandboxInfo,
  type SandboxRequest,
  type Sizing,
  type ForeignSandbox,
  type SleepSetting,
} from "../../../domain/index.ts";

export interface RunInput {
  readonly request: RunSandboxRequest;
  readonly templateId: string;
  readonly effective: SandboxRequest;
  readonly snapshot: DriverSnapshot;
  /** Generation of the template's replica on this node. */
  readonly generation?: number;
  /** True if the snapshot has work of a sandbox, which a new start of the image would lose. */
  readonly isFrozen?: boolean;
  /** Applies if the request has no such setting, and the driver can put sandboxes to sleep. */
  readonly defaultSleep?: SleepSetting;
  /** As the request, its template or its project say. */
  readonly durability?: Pick<SandboxInfo, "durable" | "checkpoint_every_s">;
  readonly startedBy?: Pick<SandboxInfo, "started_by" | "token_id" | "project">;
  readonly signal?: AbortSignal;
}

type Found = Pick<DriverSandbox, "pid" | "note">;

/** Describes a sandbox that is about to start. */
export function starting(
  sandboxId: string,
  { request, templateId, snapshot, generation, effective, durability }: RunInput,
  { nodeId, at }: { readonly nodeId: string; readonly at: string },
): SandboxInfo {
  const { name, timeout_s, on_timeout, auto_resume, public_ports } = request;
  const { auto_resume_timeout_s, timeout_pause_mode, request_host, https_ports } = request;
  const { cpus, memoryMib } = toGuestSize(toGuestSpec(effective));
  return {
    sandbox_id: sandboxId,
    ...(name === undefined ? {} : { name }),
    // A snapshot names the template of its sandbox.
    template_id: snapshot.snapshotId === undefined ? templateId : snapshot.templateId,
    ...(snapshot.snapshotId === undefined ? {} : { snapshot_id: snapshot.snapshotId }),
    ...(generation === undefined ? {} : { generation }),
    node_id: nodeId,
    ...(request.node_labels === undefined ? {} : { node_labels: request.node_labels }),
    status: "STARTING",
    ports: {},
    labels: request.labels ?? {},
    timings: {},
    created_at: at,
    ...(timeout_s === undefined ? {} : { timeout_s }),
    ...(on_timeout === undefined ? {} : { on_timeout }),
    ...(auto_resume === undefined ? {} : { auto_resume }),
    ...(auto_resume_timeout_s === undefined ? {} : { auto_resume_timeout_s }),
    ...(request.delete_when === undefined ? {} : { delete_when: request.delete_when }),
    ...(timeout_pause_mode === undefined ? {} : { timeout_pause_mode }),
    ...(public_ports === undefined ? {} : { public_ports }),
    ...(request_host === undefined ? {} : { request_host }),
    ...(https_ports === undefined ? {} : { https_ports }),
    ...durability,
    cpu_count: cpus,
    memory_mib: memoryMib,
    ...(effective.limits === undefined ? {} : { limits: effective.limits }),
    ...(request.volumes === undefined ? {} : { volumes: request.volumes }),
  };
}

/**
 * Gives the options of the driver's `restore` that follow from the request.
 * @throws AppError invalid_request, driver_unsupported
 */
export function toStartOptions(
  { request, effective, isFrozen = false }: RunInput,
  driver: Pick<RuntimeDriver, "name" | "capabilities">,
): { isIdle?: boolean; sizing?: Sizing } {
  const idle = request.idle === true ? { isIdle: true } : {};
  if (!choosesSize(request)) return idle;
  assertCapability(driver, "resize");
  const max = toMaxSize(request, toGuestSize(toGuestSpec(effective)));
  return { ...idle, sizing: { max, mayStartAnew: !isFrozen } };
}

/** Describes a sandbox that exists. Its process and note come from what was found. */
function present(
  {
    pid: _pid,
    note: _note,
    end: _end,
    paused_at: _pausedAt,
    pause_mode: _mode,
    asleep_since: _asleep,
    ...info
  }: SandboxInfo,
  { pid, note }: Found,
): SandboxInfo {
  return {
    ...info,
    status: "RUNNING",
    ...(note === undefined ? {} : { note }),
    ...(pid === undefined ? {} : { pid }),
  };
}

/** Describes a sandbox that its driver has found or started. */
export function running(info: SandboxInfo, found: DriverSandbox): SandboxInfo {
  // The driver lost its record, so the origin and the ports come from the row.
  if (found.hasLostRecord === true) return present(info, found);
  const { snapshot_id: _before, ...rest } = info;
  return {
    ...present(rest, found),
    ...(found.snapshotId === undefined ? {} : { snapshot_id: found.snapshotId }),
    ...(found.maxSize && {
      max_cpu_count: found.maxSize.cpus,
      max_memory_mib: found.maxSize.memoryMib,
    }),
    ports: { ...found.ports },
    timings: { ...info.timings, ...found.timings },
  };
}

/** Describes a sandbox whose process has exited. Its folder stays until somebody removes it. */
export const stopped = (
  { note: _note, asleep_since: _asleep, ...info }: SandboxInfo,
  end: SandboxEnd,
): SandboxInfo => ({
  ...endRun(withoutTimeLimits(info), end.at),
  status: "STOPPED",
  end: info.end ?? end,
});

/** Adds what is only known while the sandbox runs here, and is never stored. */
export const withClock = (info: SandboxInfo, offsetMs: number | undefined): SandboxInfo =>
  offsetMs === undefined || info.status !== "RUNNING" || isAsleep(info)
    ? info
    : { ...info, clock_offset_ms: offsetMs };

/** Gets the exit status of a sandbox's process from the driver. */
export async function endSeen(
  driver: Pick<RuntimeDriver, "exitStatus">,
  sandboxId: string,
  at: string,
): Promise<SandboxEnd> {
  const found = await driver.exitStatus?.(sandboxId).catch(() => undefined);
  const { reason, exitCode, signal, detail } = found ?? { reason: "unknown" };
  return {
    reason,
    ...(exitCode === undefined ? {} : { exit_code: exitCode }),
    ...(signal === undefined ? {} : { signal }),
    ...(detail === undefined ? {} : { detail }),
    at,
  };
}

export const foreignState = (
  info: SandboxInfo,
  { driver, isAlive }: ForeignSandbox,
): SandboxInfo => ({
  ...info,
  status: isAlive ? "RUNNING" : "STOPPED",
  note: `the ${driver} driver started it, which this node does not use now`,
});

/** Describes a sandbox that has lost its row. */
export const withoutRow = (
  { sandboxId, templateId, volumes }: DriverSandbox,
  nodeId: string,
  now: number,
): SandboxInfo => ({
  sandbox_id: sandboxId,
  template_id: templateId,
  node_id: nodeId,
  status: "RUNNING",
  ports: {},
  labels: {},
  timings: {},
  created_at: new Date(now).toISOString(),
  ...(volumes && {
    volumes: volumes.map((one) => ({
      name: one.name,
      path: one.mountPath,
      read_only: one.readOnly,
    })),
  }),
});

/** Reports whether other nodes need to know about the difference. */
export const hasChanged = (before: SandboxInfo, now: SandboxInfo): boolean =>
  (["status", "note", "pid", "snapshot_id"] as const).some((key) => before[key] !== now[key]);

export const isAsleep = ({ status, asleep_since }: SandboxInfo): boolean =>
  status === "RUNNING" && asleep_since !== undefined;

/** Describes a sandbox that sleeps. Unlike in a pause, its timeout runs on. */
export function asleep(info: SandboxInfo, at: string): SandboxInfo {
  const { pid: _pid, note: _note, ...rest } = info;
  return { ...rest, asleep_since: info.asleep_since ?? at };
}

/** Describes a sandbox without a process whose memory is kept. Its timeout does not run. */
export function paused(info: SandboxInfo, at: string): SandboxInfo {
  const {
    pid: _pid,
    note: _note,
    end: _end,
    end_at: _endAt,
    asleep_since: _asleep,
    recovered,
    ...rest
  } = info;
  const kept = info.status === "PAUSED" && recovered !== undefined ? { recovered } : {};
  return { ...endRun(rest, at), ...kept, status: "PAUSED", paused_at: info.paused_at ?? at };
}

const STALE_COPY_FIELDS = [
  ...["project", "template_id", "generation", "snapshot_id", "node_id", "status", "labels"],
  ...["started_by", "token_id", "cpu_count", "memory_mib", "max_cpu_count", "max_memory_mib"],
  ...["limits", "network", "inherited_network", "pause_mode", "end"],
];

/** Describes what is kept of a sandbox that another node has taken over. It has no timeout. */
export function toStaleCopy(info: SandboxInfo, at: string): SandboxInfo {
  const kept = Object.entries(info).filter(([field]) => STALE_COPY_FIELDS.includes(field));
  const own = { ports: {}, timings: {}, created_at: at, stale_copy_of: info.sandbox_id };
  return { ...(Object.fromEntries(kept) as SandboxInfo), ...own };
}
