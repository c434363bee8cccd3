/** Gives a running sandbox another size: in its record, in the host's limits, and in its guest. */
import {
  AppError,
  fitsSize,
  formatGuestSize,
  toGuestSize,
  withTimeLimit,
  type GuestSize,
  type GuestSpec,
} from "../../../domain/index.ts";
import { setGuestSize } from "../../agent/guest-machine.ts";
import { limitContainer } from "../../agent/guest-options.ts";
import { readVmRecord, writeVmRecord } from "../folders/vm-folder.ts";
import {
  countBlocks,
  hasOfflineMemory,
  maxSize,
  onlineSize,
  withOnlineSize,
} from "../guests/machine-size.ts";
import type { MachineConfig } from "../hypervisor.ts";
import type { LiveSandbox } from "../supervision/supervisor.ts";
import { toGuestLimit } from "../guest-limit.ts";
import { AGENT_CANNOT_RESIZE, supportsConnections } from "../../old-guests/index.ts";

/** Under emulation on a busy host, 64 GiB take many seconds. */
const RESIZE_MS = 120_000;

/**
 * @param options.isNew the guest has just been restored, so it has the size that its record says
 * @throws AppError size_unavailable, sandbox_unavailable; the sandbox keeps its size then
 */
export async function resizeGuest(
  { record, vm, hypervisor, connect, clock, signal }: LiveSandbox,
  guest: GuestSpec,
  { isNew }: { readonly isNew: boolean },
): Promise<void> {
  const { origin: before, sandbox } = record;
  const size = toGuestSize(guest);
  const refusal = (why: string) =>
    new AppError(
      "size_unavailable",
      `sandbox ${sandbox.sandboxId} cannot have ${formatGuestSize(size)}: ${why}`,
    );
  if (!supportsConnections(before.versions.agent_version)) {
    throw refusal(AGENT_CANNOT_RESIZE);
  }
  if (!fitsSize(size, maxSize(before))) {
    throw refusal(`its machine has ${formatGuestSize(maxSize(before))}`);
  }
  const after = withOnlineSize(before, size);
  if (isNew && after === before) return;
  const changesMemory = hasOfflineMemory(before) || hasOfflineMemory(after);
  const apply = async (origin: MachineConfig & typeof before, cpuMillis: number) => {
    // The host's side comes first, so that the guest never has more memory than its limit allows.
    await writeVmRecord(vm.dir, { ...record, origin }, "file-and-folder");
    await hypervisor.setResources(record.process.pid, origin, { ...guest, cpuMillis });
    const { cpus, memoryMib } = onlineSize(origin);
    const blocks = changesMemory ? countBlocks(memoryMib) : 0;
    const setting = connect().then((connection) => setGuestSize(connection, cpus, blocks));
    return withTimeLimit(
      setting,
      toGuestLimit("change its size", { clock, signal, ms: RESIZE_MS }),
    );
  };
  // A guest that has not responded may still grow, so the larger limits then stay.
  const why = await apply(after, guest.cpuMillis);
  if (why === undefined) return;
  if (!isNew) await apply(before, onlineSize(before).cpus * 1_000);
  throw refusal(why);
}

/** Like `resizeGuest`, and then sets the limits of the sandbox's container. */
export async function resizeWithLimits(
  live: LiveSandbox,
  guest: GuestSpec,
  options: { readonly isNew: boolean },
): Promise<void> {
  await resizeGuest(live, guest, options);
  if (guest.options?.container === undefined) return;
  const { connect, clock, signal } = live;
  const limiting = connect().then((connection) => limitContainer(connection, guest.options));
  await withTimeLimit(
    limiting,
    toGuestLimit("change its limits", { clock, signal, ms: RESIZE_MS }),
  );
}

/**
 * Gives a sandbox its size back after a rollback to a snapshot from before a resize. A failure is
 * only logged, because the rollback is complete.
 * @param live with the sandbox's earlier record, and its new VM
 * @returns what a resize can reach in the new machine
 */
export async function keepSize(
  live: LiveSandbox,
  machine: MachineConfig,
  guest: GuestSpec,
): Promise<GuestSize> {
  const { sandbox, origin } = live.record;
  const wasResized = (origin.online ?? machine.online ?? guest.options?.container) !== undefined;
  const record = wasResized ? await readVmRecord(live.vm.dir) : undefined;
  if (record !== undefined) {
    await resizeWithLimits({ ...live, record }, guest, { isNew: true }).catch((error: unknown) => {
      const fields = { sandbox_id: sandbox.sandboxId, err: error };
      live.log.warn("a sandbox did not get its size back after a rollback", fields);
    });
  }
  return maxSize(machine);
}
