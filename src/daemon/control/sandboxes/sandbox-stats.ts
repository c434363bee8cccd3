/** Measures what sandboxes use, on the host and as they see it themselves. */
import {
  timestampNow,
  isAsleep,
  withTimeLimit,
  type DriverUse,
  type GuestUse,
  type SandboxInfo,
  type SandboxStats,
  type ChangeMirror,
  hasProcess,
} from "../../../domain/index.ts";
import type { Sandbox, SandboxDeps } from "./state/sandbox.ts";

/** Time between two readings of the processor time, if there is no recent one. */
const WINDOW_MS = 250;
const RECENT_MS = 60_000;
/** A guest that does not respond in this time is only measured from outside. */
const GUEST_TIMEOUT_MS = 3_000;
/** For more running sandboxes, one call for all of the node's costs less than a call for each. */
const MAX_SINGLE_CALLS = 8;
const MEBIBYTE = 1_048_576;

export async function measureSandbox(deps: SandboxDeps, sandbox: Sandbox): Promise<SandboxStats> {
  const { clock } = deps;
  const { info } = sandbox;
  const inside = isAsleep(info) ? sandbox.guestUse : measureInside(deps, info);
  const [host, guest] = await Promise.all([measureOnHost(deps, sandbox), inside]);
  sandbox.guestUse = guest ?? sandbox.guestUse;
  const { use, usedPct = isAsleep(info) ? 0 : undefined } = host;
  return {
    sandbox_id: info.sandbox_id,
    at: timestampNow(clock),
    cpu_count: info.cpu_count ?? 1,
    ...(usedPct === undefined ? {} : { cpu_used_pct: usedPct }),
    ...(use?.cpuMs === undefined ? {} : { cpu_ms: use.cpuMs }),
    ...(use?.memoryBytes === undefined ? {} : { memory_host_bytes: use.memoryBytes }),
    ...(use === undefined ? {} : { disk_host_bytes: use.diskBytes }),
    memory_total_bytes: guest?.memoryTotalBytes ?? (info.memory_mib ?? 0) * MEBIBYTE,
    ...(guest === undefined ? {} : guestFields(guest)),
  };
}

async function measureOnHost(
  { driver, clock }: SandboxDeps,
  { id, info, readings }: Sandbox,
): Promise<{ use?: DriverUse; usedPct?: number }> {
  const read = async () => {
    const use = await driver.measure?.(id);
    return { use, at: clock.monotonic() };
  };
  let last = readings.cpu;
  if (last === undefined || clock.monotonic() - last.at > RECENT_MS) {
    const { use, at } = await read();
    if (use === undefined) return {};
    if (use.cpuMs === undefined) return { use };
    last = { cpuMs: use.cpuMs, at };
  }
  await clock.sleep(Math.max(0, WINDOW_MS - (clock.monotonic() - last.at)));
  const { use, at } = await read();
  if (use?.cpuMs === undefined) return use === undefined ? {} : { use };
  readings.cpu = { cpuMs: use.cpuMs, at };
  const share = (use.cpuMs - last.cpuMs) / (at - last.at) / (info.cpu_count ?? 1);
  return { use, usedPct: Math.round(Math.min(1, Math.max(0, share)) * 1_000) / 10 };
}

async function measureInside(
  { driver, clock }: SandboxDeps,
  { sandbox_id: id, status }: SandboxInfo,
): Promise<GuestUse | undefined> {
  if (status !== "RUNNING" || !driver.capabilities.guestAccess) return undefined;
  const measure = async () => (await driver.guest(id)).measure();
  return withTimeLimit(measure(), { clock, ms: GUEST_TIMEOUT_MS }).catch(() => undefined);
}

const guestFields = (guest: GuestUse) => ({
  memory_used_bytes: guest.memoryUsedBytes,
  memory_cache_bytes: guest.memoryCacheBytes,
  disk_total_bytes: guest.diskTotalBytes,
  disk_used_bytes: guest.diskUsedBytes,
  network_received_bytes: guest.receivedBytes,
  network_sent_bytes: guest.sentBytes,
  ...(guest.container && { container: guest.container }),
});

/** Updates the `diskBytes` of those sandboxes whose disks may have changed. */
export async function measureDisks(
  { driver: { disks } }: Pick<SandboxDeps, "driver">,
  sandboxes: readonly Sandbox[],
  mirror: ChangeMirror<number>,
): Promise<void> {
  const due = sandboxes
    .filter(({ state }) => state.kind !== "starting")
    .filter(({ info, readings }) => hasProcess(info) || readings.isDiskMeasured !== true)
    .map((sandbox) => ({ sandbox, before: sandbox.readings }));
  const isBatched = disks !== undefined && due.length > MAX_SINGLE_CALLS;
  const sizes = isBatched ? await mirror.read(disks.takeSizeChanges) : undefined;
  for (const { sandbox, before } of due) {
    const bytes = sizes?.get(sandbox.id);
    if (bytes === undefined) await sandbox.measureDisk();
    else sandbox.noteDiskBytes(bytes, before);
  }
}
