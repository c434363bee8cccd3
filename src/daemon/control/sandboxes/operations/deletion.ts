/**
 * Deletes sandboxes whose lock the caller holds. The files go first, because that needs no space on
 * a full disk. From then on the sandbox is deleted, even if its row cannot be removed yet: a daemon
 * that finds a row without files removes the row.
 */
import {
  AppError,
  errorText,
  hasProcess,
  type SandboxEnd,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { toNodeGuest } from "../../deps/node-guest.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** The copies of an original's or a snapshot's volumes were made for this sandbox alone. */
function withOnlyCopies({ row: { info, spec } }: Sandbox): SandboxInfo {
  if (info.forked_from !== undefined) return info;
  const saved = spec?.saved_volumes?.flatMap(({ mounts }) => mounts) ?? [];
  const mounts = info.mounts?.filter(({ path }) => saved.some((mount) => mount.path === path));
  return { ...info, mounts, deferred_mounts: undefined };
}

/**
 * A guest that was saved for lack of memory or space could not flush first, so its volumes may lack
 * files that it had closed. The driver's removal flushes a guest that runs. That takes too little
 * time and memory for an admission.
 * @throws AppError data_would_be_lost
 */
async function resumeForVolumes(context: SandboxContext, sandbox: Sandbox): Promise<void> {
  const { id: sandboxId, info } = sandbox;
  const { driver } = context;
  if (hasProcess(info) || (info.volumes ?? []).length === 0) return;
  if ((await driver.disks?.hasUnflushedVolumes(sandboxId)) !== true) return;
  const guest = { ...toNodeGuest(context, sandbox.requireSpec(), info), exposedPorts: [] };
  await driver.resume({ sandboxId, guest }).catch((cause: unknown) => {
    const what = `the last writes of sandbox ${sandboxId} to its volumes are only in its saved memory, which cannot run: ${errorText(cause)}`;
    const hint = `try again, or give these writes up first: templatecenter sandbox resume --boot ${sandboxId}`;
    throw new AppError("data_would_be_lost", what, { cause, meta: { hint } });
  });
}

/** Also removes the checkpoints of a durable sandbox. @throws AppError fenced, no_quorum */
export async function deleteSandbox(
  context: SandboxContext,
  sandbox: Sandbox,
  end: SandboxEnd,
  withVolumes = false,
): Promise<void> {
  const { info } = sandbox;
  if (info.status !== "STARTING") await context.durability.of(info)?.beforeDelete(info);
  const remove = async () => {
    await resumeForVolumes(context, sandbox);
    await deleteLocally(context, sandbox, end);
  };
  if (withVolumes || info.delete_when !== undefined)
    await context.cleanupPlans.withAnonymousVolumes(info, remove);
  else await context.cleanupPlans.withAnonymousVolumes(withOnlyCopies(sandbox), remove);
}

/** The reason and the sandbox's log are kept for a while. */
export async function deleteLocally(
  context: SandboxContext,
  sandbox: Sandbox,
  end: SandboxEnd,
): Promise<void> {
  const { foreignSandboxes, driver, ended } = context;
  const { id } = sandbox;
  await context.beforeProcessEnds(id);
  if (sandbox.isForeign) await foreignSandboxes?.remove(id);
  else await driver.remove(id, { onLog: (log) => ended.keepLog(id, log) });
  await sandbox.record({ type: "delete", end });
  await ended.trim();
}

/** Removes a sandbox whose start has failed. After an error, the next refresh tries again. */
export async function undoStart({ driver, log }: SandboxContext, sandbox: Sandbox): Promise<void> {
  try {
    if (sandbox.state.kind === "starting") await driver.remove(sandbox.id);
    await sandbox.record({ type: "delete" });
  } catch (err) {
    log.warn("a failed start could not be undone yet", { sandbox_id: sandbox.id, err });
  }
}
