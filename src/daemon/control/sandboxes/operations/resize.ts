/** Changes the processors and memory of a running sandbox. */
import {
  AppError,
  fitsSize,
  formatGuestSize,
  toGuestSize,
  toGuestSpec,
  unsupportedError,
  withResize,
  type GuestSize,
  type ResizeSandboxRequest,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** @throws AppError size_unavailable */
function assertReachable(info: SandboxInfo, before: GuestSize, wanted: GuestSize): void {
  const { sandbox_id, max_cpu_count = before.cpus, max_memory_mib = before.memoryMib } = info;
  if (wanted.memoryMib < before.memoryMib) {
    const what = `sandbox ${sandbox_id} has ${formatGuestSize(before)}, and its memory can only grow`;
    const hint = "start another sandbox with --memory";
    throw new AppError("size_unavailable", what, { meta: { hint } });
  }
  const max = { cpus: max_cpu_count, memoryMib: max_memory_mib };
  if (fitsSize(wanted, max)) return;
  const what = `sandbox ${sandbox_id} can have at most ${formatGuestSize(max)}`;
  const hint = "start a sandbox that is to grow further with --max-cpus and --max-memory";
  throw new AppError("size_unavailable", what, { meta: { hint } });
}

/**
 * The new size is stored first, so that after a crash quotas and usage never count less memory than
 * the guest has.
 * @throws AppError driver_unsupported, size_unavailable, quota_exceeded, no_capacity,
 *   sandbox_unavailable; the earlier size then stays
 */
export async function resizeSandbox(
  { driver, admission, isolateGuests }: SandboxContext,
  sandbox: Sandbox,
  request: ResizeSandboxRequest,
): Promise<SandboxInfo> {
  const { info, spec } = sandbox.requireRunning();
  const resize = driver.resize?.bind(driver);
  if (resize === undefined) throw unsupportedError(driver.name, "resize");
  const next = withResize(spec, request, toGuestSpec(spec).memoryMib);
  const guest = toGuestSpec(next, isolateGuests);
  const size = toGuestSize(guest);
  assertReachable(info, toGuestSize(toGuestSpec(spec)), size);
  const fields = { cpu_count: size.cpus, memory_mib: size.memoryMib };
  const claim = await admission.reserveGrowth(info, { ...info, ...fields });
  const apply = () => resize(sandbox.id, guest);
  return sandbox.reconfigure(next, fields, apply).finally(() => claim.done());
}
