/** Kills a command with everything that it has started, in whatever state its sandbox is. */
import {
  addPendingKill,
  assertCapability,
  hasProcess,
  listPendingKills,
  mayHaveCommands,
} from "../../../../domain/index.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

async function killInGuest({ driver }: SandboxContext, id: string, pids: readonly number[]) {
  assertCapability(driver, "guestAccess");
  const guest = await driver.guest(id);
  for (const pid of pids) await guest.killProcess(pid);
}

/**
 * Neither resumes nor wakes the sandbox, which could fail for lack of memory.
 * @throws AppError sandbox_not_found, sandbox_unavailable, driver_unsupported, catalog_degraded
 */
export async function killProcess(
  context: SandboxContext,
  sandbox: Sandbox,
  pid: number,
): Promise<void> {
  assertCapability(context.driver, "guestAccess");
  if (!mayHaveCommands(sandbox.info)) return;
  sandbox.requireSpec();
  const { rolled_back_at } = sandbox.info;
  // A snapshot or a move may hold the lock for long while the guest runs.
  if (
    sandbox.state.kind === "running" &&
    !["pause", "rollback"].includes(sandbox.operation ?? "")
  ) {
    try {
      return await killInGuest(context, sandbox.id, [pid]);
    } catch (error) {
      if (sandbox.operation === undefined && hasProcess(sandbox.info)) throw error;
    }
  }
  await sandbox.run("update", async () => {
    const { info } = sandbox;
    if (!mayHaveCommands(info) || info.rolled_back_at !== rolled_back_at) return;
    if (hasProcess(info)) await killInGuest(context, sandbox.id, [pid]);
    else await sandbox.commit({ type: "update", fields: addPendingKill(info, pid) });
  });
}

const hasDueKills = ({ state, info }: Sandbox): boolean =>
  state.kind === "running" && info.pending_kills !== undefined;

async function applyPendingKills(context: SandboxContext, sandbox: Sandbox): Promise<void> {
  if (!hasDueKills(sandbox)) return;
  await killInGuest(context, sandbox.id, listPendingKills(sandbox.info));
  await sandbox.record({ type: "update", fields: { pending_kills: undefined } });
}

/** The last step of a resume, under its lock. A failure is left to `watchPendingKills`. */
export const tryPendingKills = (context: SandboxContext, sandbox: Sandbox): Promise<void> =>
  applyPendingKills(context, sandbox).catch(() => undefined);

/** Completes the kills that a crash or an unresponsive guest has kept from their resume. */
export function watchPendingKills(context: SandboxContext): WorkQueue {
  const { queues, registry } = context;
  const queue = queues.start({
    name: "pending-kills",
    concurrency: 4,
    findProject: (id: string) => registry.get(id)?.info.project,
    run(id: string) {
      const sandbox = registry.get(id);
      return sandbox?.lock("update", () => applyPendingKills(context, sandbox));
    },
  });
  registry.follow((sandbox) => {
    if (hasDueKills(sandbox)) queue.add(sandbox.id);
  });
  return queue;
}
