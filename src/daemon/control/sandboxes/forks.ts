/** Starts copies of a running sandbox. Each has its own id, names, randomness and clock. */
import { join } from "node:path";
import {
  assertCapability,
  assertNoProblems,
  assertTimeoutAllowed,
  sandboxLabelProblems,
  toErrorCode,
  errorText,
  toGuestSpec,
  type DriverSandbox,
  type ForkSandboxRequest,
  type ForkedSandbox,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxRequest,
} from "../../../domain/index.ts";
import type { SandboxAdmission } from "./sandbox-admission.ts";
import type { SandboxRows } from "./sandbox-rows.ts";
import { running } from "./observed-state.ts";

export interface ForkDeps {
  readonly driver: RuntimeDriver;
  readonly rows: SandboxRows;
  readonly dir: string;
  readonly isolateGuests: boolean;
  readonly admission: Pick<SandboxAdmission, "reserve" | "limits">;
  /** The copies belong to the trace of the fork, not to that of the original. */
  readonly traced: Pick<SandboxInfo, "trace_id">;
  readonly newId: () => string;
  readonly now: () => string;
  /** Sandboxes that are starting. */
  readonly starts: Set<string>;
  /** Stores a sandbox that runs from now on. */
  readonly begin: (info: SandboxInfo) => Promise<SandboxInfo>;
  readonly undo: (sandboxId: string) => Promise<void>;
}

const failed = (error: unknown): ForkedSandbox => ({
  error: { code: toErrorCode(error), detail: errorText(error) },
});

function describeCopy(
  info: SandboxInfo,
  { timeout_s = info.timeout_s, labels }: ForkSandboxRequest,
  { newId, now, traced }: ForkDeps,
): SandboxInfo {
  const { name, pid, end_at, timeout_s: _previous, trace_id, rolled_back_at, ...rest } = info;
  // A copy has a lifetime of its own.
  const { ran_s: _ran, running_since: _since, requested_end_at: _requested, ...shared } = rest;
  const { move_count: _moves, moved_from: _from, recovered: _recovered, ...inherited } = shared;
  return {
    ...inherited,
    ...traced,
    // No client is attached to a copy.
    ...(info.delete_when === undefined ? {} : { delete_when: "stopped" }),
    sandbox_id: newId(),
    forked_from: info.sandbox_id,
    status: "STARTING",
    ports: {},
    labels: { ...info.labels, ...labels },
    timings: {},
    created_at: now(),
    ...(timeout_s === undefined ? {} : { timeout_s }),
  };
}

/**
 * Call this while no other operation on the sandbox runs.
 * @returns one entry for each copy; copies fail independently
 * @throws AppError driver_unsupported, quota_exceeded, no_capacity, snapshot_failed when none could
 * be started
 */
export async function forkSandbox(
  deps: ForkDeps,
  { info, spec }: { readonly info: SandboxInfo; readonly spec: SandboxRequest },
  request: ForkSandboxRequest,
  signal: AbortSignal,
): Promise<ForkedSandbox[]> {
  const { driver, rows, starts, isolateGuests, undo } = deps;
  const { sandbox_id: sandboxId } = info;
  if (request.labels !== undefined) {
    assertNoProblems(sandboxLabelProblems({ ...info.labels, ...request.labels }));
  }
  assertCapability(driver, "fork");
  assertTimeoutAllowed(info, deps.admission.limits(info), request.timeout_s);
  const describe = () => describeCopy(info, request, deps);
  const wanted = [
    describe(),
    ...Array.from({ length: (request.count ?? 1) - 1 }, describe),
  ] as const;
  const reservation = await deps.admission.reserve(...wanted);
  for (const { sandbox_id } of wanted) starts.add(sandbox_id);
  const begun: SandboxInfo[] = [];
  try {
    for (const one of wanted) begun.push(await rows.begin(one, spec));
    const copies = begun.map(({ sandbox_id: id }) => ({
      sandboxId: id,
      dir: join(deps.dir, id),
    }));
    const guest = toGuestSpec(spec, isolateGuests);
    const made = await driver.fork({ sandboxId, copies, guest }, { signal });
    const forks = await Promise.all(begun.map((one, index) => finish(deps, one, made[index])));
    reservation.started();
    return forks;
  } catch (error) {
    reservation.release();
    for (const one of begun) await undo(one.sandbox_id);
    throw error;
  } finally {
    for (const { sandbox_id } of wanted) starts.delete(sandbox_id);
  }
}

async function finish(
  { begin, undo }: ForkDeps,
  info: SandboxInfo,
  made: DriverSandbox | Error | undefined,
): Promise<ForkedSandbox> {
  try {
    if (made === undefined || made instanceof Error) throw made ?? new Error("it did not start");
    return { sandbox: await begin(running(info, made)) };
  } catch (error) {
    await undo(info.sandbox_id);
    return failed(error);
  }
}
