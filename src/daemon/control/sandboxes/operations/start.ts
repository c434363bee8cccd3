/** Starts new sandboxes: from a snapshot, or as copies of a running sandbox. */
import { join } from "node:path";
import {
  AppError,
  architectureField,
  assertCapability,
  assertFoldersServed,
  assertNoDurableSharing,
  assertNoProblems,
  assertSandboxSizes,
  assertTimeoutAllowed,
  originSnapshotId,
  choosesSize,
  chosenMemoryBytes,
  errorText,
  hasRestartPolicy,
  inSpan,
  isAppError,
  listServedMounts,
  needsContainers,
  newSandboxId,
  pickFields,
  sandboxLabelProblems,
  sleepField,
  timestampNow,
  toErrorCode,
  toGuestSize,
  toGuestSpec,
  toMaxSize,
  traceIdField,
  withoutFields,
  toWantedOfCopy,
  type DriverSandbox,
  type DriverSnapshot,
  type ForkSandboxRequest,
  type NetworkFork,
  type ForkedSandbox,
  type PoolKind,
  type RunSandboxRequest,
  type SandboxInfo,
  type SandboxMount,
  type SandboxRequest,
  type Sizing,
  type SleepSetting,
  type WithSpace,
  type Wanted,
} from "../../../../domain/index.ts";
import { estimateSave, withSpace } from "../../disk/space.ts";
import { toNodeGuest, toRestrictedGuest } from "../../deps/node-guest.ts";
import { followProject } from "../../deps/project-starts.ts";
import { assertOnlyAnonymous } from "../../volumes/anonymous-disks.ts";
import { beforeMounting, type AnnounceUse } from "../../volumes/volume-use.ts";
import { assertHostStays } from "../admission/host-stopping.ts";
import type { SandboxContext } from "../context.ts";
import { undoStart } from "./deletion.ts";
import { learnUse, withReservation } from "../admission/memory-admission.ts";
import { bindChosenPorts } from "./published-ports.ts";
import { sizedOrigin } from "../admission/sandbox-admission.ts";
import { networkFacts } from "./sandbox-network.ts";
import { createTokens } from "../access/sandbox-tokens.ts";
import type { Sandbox } from "../state/sandbox.ts";
import { assignDisks } from "../../volumes/assign-disks.ts";
import { policyFacts } from "./sandbox-policy.ts";

export interface RunInput {
  readonly request: RunSandboxRequest & Pick<SandboxInfo, "deferred_mounts">;
  readonly templateId: string;
  readonly variantOf?: string | undefined;
  readonly effective: SandboxRequest;
  readonly snapshot: DriverSnapshot;
  /** Generation of the template's replica on this node. */
  readonly generation?: number;
  /** True if the snapshot has work of a sandbox, which a new start of the image would lose. */
  readonly isFrozen?: boolean;
  /** Present if the sandbox starts without the snapshot's memory. */
  readonly from?: "disk" | "image" | undefined;
  /** Applies if the request has no such setting, and the driver can put sandboxes to sleep. */
  readonly defaultSleep?: SleepSetting;
  /** As the request, its template or its project say. */
  readonly durability?: Pick<SandboxInfo, "durable" | "checkpoint_every_s">;
  readonly startedBy?: Pick<SandboxInfo, "started_by" | "token_id" | "project">;
  /** Present if further steps follow the boot. */
  readonly wanted?: Wanted | undefined;
  /** Needed if the request has `mounts`. */
  readonly announceUse?: AnnounceUse;
  readonly signal?: AbortSignal;
}

/**
 * Runs a fork with the mounts of each copy, which name new volumes in place of anonymous volumes.
 * @throws AppError sandbox_has_volumes, quota_exceeded
 */
export type WithForkVolumes = (
  original: SandboxInfo,
  count: number,
  fork: (mounts: readonly SandboxMount[][]) => Promise<ForkedSandbox[]>,
) => Promise<ForkedSandbox[]>;

interface ForkOrder extends ForkSandboxRequest, NetworkFork, Pick<RunInput, "announceUse"> {
  /** Needed if the original has `mounts`. */
  readonly withVolumes?: WithForkVolumes;
}

/** Fields that a sandbox takes from its start request as they are. */
const REQUEST_FIELDS = [
  ...([
    "sandbox_id",
    "name",
    "owner",
    "purpose",
    "labels",
    "node_labels",
    "volumes",
    "served_volumes",
    "delete_when",
  ] as const),
  ...(["timeout_s", "idle_timeout_s", "timeout_pause_mode", "delete_after_s"] as const),
  ...(["auto_resume", "auto_resume_timeout_s", "restart"] as const),
  ...(["public_ports", "request_host", "https_ports", "deferred_mounts"] as const),
];

/** A copy has its own name, lifetime and history. */
const UNCOPIED_FIELDS = [
  ...(["name", "trace_id", "end_at", "requested_end_at", "ran_s", "running_since"] as const),
  ...(["rolled_back_at", "move_count", "moved_from", "recovered"] as const),
  ...(["restart_count", "restarted_at", "stop_requested", "lease", "purpose"] as const),
];

const describeNew = ({ random, nodeId, clock, tracer }: SandboxContext, id?: string) => ({
  sandbox_id: id ?? newSandboxId(random, nodeId),
  node_id: nodeId,
  status: "STARTING" as const,
  ports: {},
  timings: {},
  created_at: timestampNow(clock),
  ...traceIdField(tracer?.current()),
});

function describeStart(context: SandboxContext, input: RunInput): SandboxInfo {
  const { request, snapshot, effective } = input;
  const { cpus, memoryMib } = toGuestSize(toGuestSpec(effective));
  return {
    ...describeNew(context, request.sandbox_id),
    // A snapshot names the template of its sandbox.
    template_id: snapshot.snapshotId === undefined ? input.templateId : snapshot.templateId,
    snapshot_id: snapshot.snapshotId,
    generation: input.generation,
    variant_of: input.variantOf,
    ...architectureField(effective),
    labels: {},
    ...pickFields(request, REQUEST_FIELDS),
    ...pickFields(effective, ["hide_localhost"]),
    mounts: request.mounts?.length
      ? request.mounts.map((mount) => withoutFields(mount, "create"))
      : undefined,
    on_timeout: request.on_timeout === "delete" ? undefined : request.on_timeout,
    cpu_count: cpus,
    memory_mib: memoryMib,
    ...policyFacts(context, effective, input.startedBy ?? {}),
    main: request.main && { pending: true },
    wanted: input.wanted,
    has_config:
      needsContainers(request) || (effective.guest ?? effective.egress) !== undefined || undefined,
    ...networkFacts(effective, context),
    ...(context.driver.capabilities.sleep ? sleepField(request, input.defaultSleep) : {}),
    ...input.durability,
    ...input.startedBy,
  };
}

/** @throws AppError invalid_request, driver_unsupported */
function toSizing({ driver }: SandboxContext, input: RunInput): Sizing | undefined {
  if (!choosesSize(input.request)) return undefined;
  assertCapability(driver, "resize");
  const max = toMaxSize(input.request, toGuestSize(toGuestSpec(input.effective)));
  return { max, mayStartAnew: input.isFrozen !== true };
}

/**
 * Whether the sandbox is deleted after a power cut, so that waiting for the host's disk gains
 * nothing. A pause, and a stop that keeps the sandbox, flush its files.
 */
function isTransient({ request, durability }: RunInput, hasDisks: boolean): boolean {
  // Only for images, because the warm VMs of a template cannot change this setting.
  if (request.idle !== true || request.disk_sync === true) return false;
  if (request.delete_when === "detached") return true;
  return request.delete_when === "stopped" && !hasDisks && durability?.durable !== true;
}

/** @throws AppError sandbox_already_exists, daemon_draining */
function claim(context: SandboxContext, info: SandboxInfo, spec: SandboxRequest): Sandbox {
  assertHostStays(context);
  context.projectSuspensions?.assertActive(info);
  const tokens = createTokens(context.random);
  return context.registry.claim({ info, spec, tokens }, { kind: "reserved" });
}

/**
 * Holds a new sandbox's lock until the sandbox runs, or until nothing is left of it.
 * @param start stores the sandbox's first row, and starts its process
 */
function runStart(
  context: SandboxContext,
  sandbox: Sandbox,
  start: (signal: AbortSignal) => Promise<DriverSandbox>,
): Promise<SandboxInfo> {
  return sandbox.lock("start", async (signal) => {
    try {
      const found = await start(signal);
      signal.throwIfAborted();
      const info = await sandbox.commit({ type: "run", found });
      // The use is also learned without the size, because other nodes' schedulers name only the
      // template.
      learnUse([originSnapshotId(info), sizedOrigin(info)], sandbox.id, context);
      return context.durability.describe(info);
    } catch (error) {
      // A deletion that waits for the lock removes the sandbox, and records who has requested that.
      if (!isAppError(signal.reason, "sandbox_not_found")) await undoStart(context, sandbox);
      // The deletion's error takes precedence. With the driver's error, the scheduler would start
      // the deleted sandbox on another node.
      signal.throwIfAborted();
      throw error;
    }
  });
}

/** @throws AppError sandbox_already_exists, no_capacity, restore_failed */
export async function startSandbox(context: SandboxContext, input: RunInput): Promise<SandboxInfo> {
  const { driver, clock, admission, registry } = context;
  const { request, effective, snapshot, from } = input;
  registry.closing.throwIfAborted();
  if (request.mounts !== undefined && request.volumes !== undefined)
    throw new AppError("invalid_request", "a sandbox takes either volumes or mounts, not both");
  if (request.mounts?.length) assertCapability(driver, "volumes");
  assertSandboxSizes(request, effective);
  const sizing = toSizing(context, input);
  context.memory.assertHolds(chosenMemoryBytes(request));
  if (request.on_timeout === "pause" && !driver.capabilities.pause) {
    const what = `the driver ${driver.name} cannot pause sandboxes, so on_timeout must be delete`;
    throw new AppError("driver_unsupported", what);
  }
  if ((request.sleep_after_s ?? 0) > 0) assertCapability(driver, "sleep");
  if (from !== undefined) assertCapability(driver, "bootSnapshot");
  if (needsContainers(request)) assertCapability(driver, "guestAccess");
  if (hasRestartPolicy(request)) assertCapability(driver, "restartPolicy");
  if (request.disk_sync !== undefined) assertCapability(driver, "diskSync");
  const began = clock.monotonic();
  const sandbox = claim(context, describeStart(context, input), effective);
  const { id: sandboxId, info } = sandbox;
  return runStart(context, sandbox, (interrupted) => {
    context.durability.of(info)?.assertPossible();
    assertTimeoutAllowed(info, admission.limits(info), request.timeout_s);
    return withReservation(admission.reserve(info), [sandboxId], async () => {
      const dir = join(context.dir, sandboxId);
      context.startLists?.expectStart(input.templateId, info.project, dir);
      const others = registry.listSharing(info);
      const { assigned, disks: volumes } = assignDisks(info, context.volumes, others);
      assertNoDurableSharing(info, others);
      await beforeMounting(
        await sandbox.commit({ type: "start", volumes: assigned }),
        context.volumes,
        input.announceUse,
      );
      const skipsSync = driver.capabilities.diskSync && isTransient(input, volumes.length > 0);
      const toGuest = () =>
        toNodeGuest(context, skipsSync ? { ...effective, disk_sync: false } : effective, info);
      const wanted = {
        sandboxId,
        snapshot,
        dir,
        volumes,
        sizing,
        from,
        isIdle: request.idle,
        newOptions: request.guest,
        mayStartAnew: input.isFrozen !== true,
        hasMounts: request.mounts !== undefined,
        servedPaths: listServedMounts(sandbox.info).map(({ path }) => path),
      };
      const signal = AbortSignal.any([interrupted, input.signal ?? []].flat());
      // Volumes need a new process, and so does a boot.
      const isPooled = volumes.length === 0 && from === undefined;
      let kind: PoolKind | undefined;
      const onPoolKind = (found: PoolKind | undefined) => (kind = found);
      // The thresholds refuse a disk's boot, but not a base snapshot, which other sandboxes share.
      const reserve: WithSpace = (bytes, work) =>
        withSpace(context.space, bytes, work, from === "disk" ? "snapshot" : "start");
      const restore = () =>
        followProject(context, { id: sandboxId, owner: info, signal, toGuest }, (guest, signal) => {
          kind = { snapshot, guest };
          const awaitTurn = () => context.startSlots.take(info.project, signal);
          return driver.restore(
            { ...wanted, guest },
            { signal, onPoolKind, awaitTurn, withSpace: reserve },
          );
        });
      const started = await inSpan(context.tracer, "restore", restore);
      const totalMs = clock.monotonic() - began;
      context.onStarted(totalMs);
      if (isPooled && kind !== undefined) context.demand.note(kind.snapshot, kind.guest, began);
      const found = await bindChosenPorts(driver, started, request);
      return { ...found, timings: { ...found.timings, total_ms: Math.round(totalMs) } };
    });
  });
}

/**
 * Starts copies of a running sandbox. Each has its own id, names, randomness and clock.
 * @returns one entry for each copy; copies fail independently
 * @throws AppError driver_unsupported, quota_exceeded, no_capacity, snapshot_failed when none could
 * be started
 */
export async function forkSandbox(
  context: SandboxContext,
  original: Sandbox,
  request: ForkOrder,
  signal: AbortSignal,
): Promise<ForkedSandbox[]> {
  const { info, spec } = original.requireRunning();
  if (request.serves_folders !== true) assertFoldersServed("fork", { ...spec, id: original.id });
  const start = (mounts: readonly SandboxMount[][]) =>
    startCopies(context, original, { ...request, mounts }, signal);
  if (info.mounts !== undefined && request.withVolumes !== undefined)
    return request.withVolumes(info, request.count ?? 1, start);
  assertOnlyAnonymous(context.volumes, info, "forks");
  return start([]);
}

async function startCopies(
  context: SandboxContext,
  original: Sandbox,
  request: ForkOrder & { readonly mounts: readonly SandboxMount[][] },
  signal: AbortSignal,
): Promise<ForkedSandbox[]> {
  const { driver, admission, registry } = context;
  const { info, spec } = original.requireRunning();
  const labels = { ...info.labels, ...request.labels };
  if (request.labels !== undefined) assertNoProblems(sandboxLabelProblems(labels));
  assertCapability(driver, "fork");
  await context.imageSupply?.ensureIntact(originSnapshotId(info), signal);
  assertTimeoutAllowed(info, admission.limits(info), request.timeout_s);
  const describe = (index: number): SandboxInfo => ({
    ...withoutFields(info, ...UNCOPIED_FIELDS),
    ...describeNew(context, request.ids?.[index]),
    // No client is attached to a copy.
    delete_when: info.delete_when && "stopped",
    forked_from: original.id,
    ...policyFacts(context, spec, info),
    wanted: toWantedOfCopy(info),
    mounts: request.mounts[index],
    volumes: undefined,
    labels,
    timeout_s: request.timeout_s ?? info.timeout_s,
  });
  const [first, more] = [
    describe(0),
    Array.from({ length: (request.count ?? 1) - 1 }, (_, index) => describe(index + 1)),
  ];
  const sandboxes = [first, ...more].map((copy) => claim(context, copy, spec));
  const copyIds = sandboxes.map(({ id }) => id);
  // The work begins after the admission, when each copy below has taken its lock.
  const forked = withReservation(admission.reserve(first, ...more), copyIds, async () => {
    const copies: Parameters<typeof driver.fork>[0]["copies"][number][] = [];
    for (const sandbox of sandboxes) {
      const others = registry.listSharing(sandbox.info);
      const { assigned, disks } = assignDisks(sandbox.info, context.volumes, others);
      await beforeMounting(
        await sandbox.commit({ type: "start", volumes: assigned }),
        context.volumes,
        request.announceUse,
      );
      copies.push({ sandboxId: sandbox.id, dir: join(context.dir, sandbox.id), volumes: disks });
    }
    const guest = toRestrictedGuest(context, spec, info);
    const { newBytes } = await estimateSave(driver, original.id, guest);
    const { keepsPeers } = request;
    const fork = () =>
      driver.fork({ sandboxId: original.id, copies, guest, keepsPeers }, { signal });
    return withSpace(context.space, newBytes, fork, "save");
  });
  const results = await Promise.all(
    sandboxes.map((copy, index) =>
      runStart(context, copy, async () => {
        const found = (await forked)[index] ?? new Error("the copy did not start");
        if (found instanceof Error) throw found;
        return found;
      }).then(
        (sandbox) => ({ sandbox }),
        (error: unknown) => ({ error: { code: toErrorCode(error), detail: errorText(error) } }),
      ),
    ),
  );
  // An error that all copies share is the error of the request.
  await forked;
  return results;
}
