/**
 * Keeps the sandboxes' states in line with what the driver finds on the host: at the daemon's
 * start, at regular intervals, and when a process exits. A running sandbox stays, whatever is wrong
 * with it or its row, and a sandbox whose process has exited keeps its disk.
 */
import {
  errorText,
  hasProcess,
  isAsleep,
  isBuildGuest,
  timestampNow,
  withoutUndefined,
  toBootFields,
  type SandboxEnd,
  type SandboxEvent,
  type SandboxInfo,
  type Sighting,
} from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import { deleteLocally, undoStart } from "../operations/deletion.ts";
import { surveyHost } from "../operations/host-survey.ts";
import type { Sandbox } from "../state/sandbox.ts";

async function readExit({ driver, clock }: SandboxContext, id: string): Promise<SandboxEnd> {
  const at = timestampNow(clock);
  const exit = await driver.exitStatus?.(id).catch(() => undefined);
  const { reason, exitCode, signal, detail, exceeded } = exit ?? { reason: "unknown" };
  return withoutUndefined({ reason, exit_code: exitCode, signal, detail, exceeded, at });
}

const isSaved = (info: SandboxInfo): boolean => info.status === "PAUSED" || isAsleep(info);

function agrees(info: SandboxInfo, sighting: Sighting | undefined): boolean {
  if (info.note !== sighting?.found.note) return false;
  if (sighting === undefined || sighting.kind === "ended") return info.status === "STOPPED";
  if (sighting.kind === "paused") return isSaved(info);
  const { pid, snapshotId, hasLostRecord = false } = sighting.found;
  return hasProcess(info) && info.pid === pid && (hasLostRecord || info.snapshot_id === snapshotId);
}

/** Returns the events that lead from the sandbox's state to what the driver has found. */
export async function explainSighting(
  context: SandboxContext,
  info: SandboxInfo,
  sighting: Sighting | undefined,
): Promise<SandboxEvent[]> {
  if (sighting?.kind === "running") {
    const { status, wanted, lease } = info;
    const run: SandboxEvent = { type: "run", found: sighting.found };
    if (wanted === undefined || lease !== undefined) return [run];
    // A start has booted the guest, and was interrupted before its write.
    const timed = { ...run, timeoutS: wanted.timeout_s };
    if (status !== "STOPPED") return [wanted.resumes === true ? timed : run];
    const fields = toBootFields(info, wanted, context.clock.now());
    return [{ type: "restart" }, timed, { type: "update", fields }];
  }
  const noted: SandboxEvent = { type: "update", fields: { note: sighting?.found.note } };
  if (sighting?.kind === "paused") {
    const mode = sighting.found.isDiskOnly && "filesystem";
    return isSaved(info) ? [noted] : [{ type: "pause", mode }, noted];
  }
  if (info.status === "STOPPED") return [noted];
  const { sandbox_id } = info;
  const end = await readExit(context, sandbox_id);
  const level = end.reason === "exited" || end.reason === "powered_off" ? "info" : "warn";
  context.log[level]("the sandbox's process has ended", { sandbox_id, reason: end.reason });
  const isStopping = (context.registry.get(sandbox_id)?.stops ?? 0) > 0;
  const isByStop = isStopping && end.reason === "exited" && end.signal !== undefined;
  return [{ type: "exit", end: isByStop ? { ...end, by_stop: true } : end }, noted];
}

/** Records whether another driver has started the sandbox, and returns the answer. */
async function checkForeign(context: SandboxContext, sandbox: Sandbox): Promise<boolean> {
  const foreign = await context.foreignSandboxes?.find(sandbox.id).then(
    (found) =>
      found && {
        isAlive: found.isAlive,
        note: `the ${found.driver} driver started it, which this node does not use now`,
      },
    // The driver is unknown, which is no reason to end the sandbox.
    (error: unknown) => ({ isAlive: true, note: `its folder cannot be read: ${errorText(error)}` }),
  );
  sandbox.isForeign = foreign !== undefined;
  // An interrupted start is left to its own driver.
  if (foreign === undefined || sandbox.state.kind === "starting") return sandbox.isForeign;
  const noted: SandboxEvent = { type: "update", fields: { note: foreign.note } };
  const end = { reason: "unknown", at: timestampNow(context.clock) } as const;
  if (foreign.isAlive || !hasProcess(sandbox.info)) await sandbox.record(noted);
  else await sandbox.record({ type: "exit", end }, noted);
  return true;
}

/** Handles the exit of a VM process. The sandbox may no longer use that process. */
export function noteExit(context: SandboxContext, sandbox: Sandbox, pid: number): Promise<void> {
  return sandbox.lock("update", async () => {
    const { state, info } = sandbox;
    if (state.kind === "arriving") sandbox.exitedPid = pid;
    if (state.kind !== "running" || state.pid !== pid) return;
    await sandbox.record(...(await explainSighting(context, info, undefined)));
  });
}

/** Leaves out the lists of sandboxes without a process, unless one of these sandboxes needs them. */
async function surveyFor(context: SandboxContext, infos: readonly SandboxInfo[]) {
  // Paused sandboxes are also listed for a sandbox with a note, whose files may have been repaired.
  const paused = infos.some((info) => isSaved(info) || info.note !== undefined);
  const ended = infos.some(({ status, note }) => status === "STOPPED" && note !== undefined);
  const sightings = await surveyHost(context, { paused, ended });
  const isMissing = (info: SandboxInfo) => hasProcess(info) && !sightings.has(info.sandbox_id);
  if (paused || !infos.some(isMissing)) return sightings;
  // The driver may have completed a pause without reporting it. An exit would drop that memory.
  const saved = (await context.driver.paused()).map(
    (found) => [found.sandboxId, { kind: "paused", found }] as const,
  );
  return new Map<string, Sighting>([...saved, ...sightings]);
}

/** Updates the sandboxes on which no operation runs. */
export async function refreshSandboxes(context: SandboxContext): Promise<void> {
  const { registry, refs } = context;
  const idle = registry.listed().filter(({ operation }) => operation === undefined);
  const infos = idle.map(({ info }) => info);
  const sightings = await surveyFor(context, infos).catch(async (error: unknown) => {
    // Without the driver's list it is unknown which sandboxes run, so no ref is released.
    await refs.fail(`the driver could not be queried: ${errorText(error)}`, "driver");
    throw error;
  });
  for (const [index, sandbox] of idle.entries()) {
    const { id, info, operation, state } = sandbox;
    // The driver's lists say nothing about a sandbox that has changed meanwhile.
    if (info !== infos[index] || operation !== undefined || state.kind === "leaving") continue;
    if (agrees(info, sightings.get(id))) continue;
    await sandbox.lock("update", async () => {
      if (sandbox.isForeign && (await checkForeign(context, sandbox))) return;
      if (state.kind === "starting") return undoStart(context, sandbox);
      await sandbox.record(...(await explainSighting(context, info, sightings.get(id))));
    });
  }
  await Promise.all(registry.all().flatMap((sandbox) => (sandbox.isUnsaved ? sandbox.save() : [])));
  await registry.compareRefs();
}

/** Adopts what the last daemon has left, and undoes the starts that it has not finished. */
export async function recoverSandboxes(context: SandboxContext): Promise<void> {
  const { registry, driver, log } = context;
  const sightings = await surveyHost(context);
  for (const id of new Set([
    ...registry.listed().map((sandbox) => sandbox.id),
    ...sightings.keys(),
  ])) {
    // An error with one sandbox must affect neither the others nor the node's start.
    await recoverSandbox(context, id, sightings.get(id)).catch((error: unknown) => {
      log.error("the sandbox could not be recovered", { sandbox_id: id, reason: errorText(error) });
    });
  }
  await registry.tryCompareRefs();
  const reaped = await driver.reap(new Set(registry.listed().map(({ id }) => id)));
  if (reaped.length > 0) log.warn("ended leftover VM processes", { pids: reaped });
}

async function recoverSandbox(
  context: SandboxContext,
  id: string,
  sighting: Sighting | undefined,
): Promise<void> {
  const { registry, driver } = context;
  if (isBuildGuest(id)) return driver.remove(id);
  const sandbox = registry.get(id);
  if (sandbox === undefined) return sighting && adoptWithoutRow(context, sighting);
  if (sighting?.kind === "paused" && isAsleep(sandbox.info)) {
    await driver.sleep?.adopt({ sandboxId: id, ports: sandbox.info.ports });
  }
  // The move decides what becomes of the sandbox.
  if (["leaving", "left", "arriving"].includes(sandbox.state.kind)) return;
  await sandbox.run("update", async () => {
    if (sighting === undefined) await giveUpMissing(context, sandbox);
    else if (sandbox.state.kind === "starting") await undoStart(context, sandbox);
    else await sandbox.record(...(await explainSighting(context, sandbox.info, sighting)));
    const { stop_requested, stop_keeps, status, restart } = sandbox.info;
    // As in docker, `always` obeys a stop only until the daemon's next start. A rollback also sets
    // `stop_keeps`, and after its failure only the user starts the sandbox.
    const startsAgain = status === "STOPPED" && restart === "always" && stop_keeps !== true;
    const isStopGivenUp = status === "RUNNING" && sandbox.info.wanted?.state !== "stopped";
    if (stop_requested && (isStopGivenUp || startsAgain)) {
      const fields = { stop_requested: undefined, stop_keeps: undefined };
      await sandbox.record({ type: "update", fields });
    }
  });
}

/** Forgets a sandbox of which the driver has nothing, unless another driver has started it. */
export async function giveUpMissing(context: SandboxContext, sandbox: Sandbox): Promise<void> {
  const { log } = context;
  const { id, info, state } = sandbox;
  if (await checkForeign(context, sandbox)) {
    return log.warn("the sandbox can't be used now", { sandbox_id: id, why: sandbox.info.note });
  }
  log.warn("the sandbox did not survive the restart", { sandbox_id: id, was: info.status });
  if (state.kind === "starting") return undoStart(context, sandbox);
  // The checkpoints stay, so that a durable sandbox continues from them.
  await deleteLocally(context, sandbox, info.end ?? (await readExit(context, id)));
}

async function adoptWithoutRow(context: SandboxContext, sighting: Sighting): Promise<void> {
  const { found } = sighting;
  context.log.warn("a sandbox without a row was found and is kept", {
    sandbox_id: found.sandboxId,
  });
  const info: SandboxInfo = {
    sandbox_id: found.sandboxId,
    template_id: found.templateId,
    node_id: context.nodeId,
    status: "RUNNING",
    ports: {},
    labels: {},
    timings: {},
    created_at: timestampNow(context.clock),
    volumes: found.volumes?.map(({ name, mountPath, readOnly }) => ({
      name,
      path: mountPath,
      read_only: readOnly,
    })),
  };
  const events = await explainSighting(context, info, sighting);
  const sandbox = context.registry.add({ info }, { kind: "starting" });
  await sandbox.run("update", () => sandbox.record({ type: "run", found }, ...events));
}
