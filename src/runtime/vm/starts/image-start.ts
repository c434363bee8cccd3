/** Starts an image in a guest that was restored from a base snapshot, as a boot would start it. */
import { AppError, type Clock, type GuestSpec } from "../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { startBeside } from "../../agent/guest-background.ts";
import { startMain } from "../../agent/guest-start.ts";
import { awaitAfterGate, closeGate, toGatedGuest } from "../../agent/mount-gate.ts";
import type { PortMap } from "../hypervisor.ts";
import { awaitProbe } from "../snapshots/ready-guest.ts";

export interface ImageStart {
  readonly connection: AgentConnection;
  readonly guest: GuestSpec;
  /** Leaves out the command, and what waits for the command. */
  readonly isIdle: boolean;
  /** The command waits for `openGate`, and so does the wait for its readiness. */
  readonly isGated?: boolean;
  readonly ports: PortMap;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Called as soon as the connection knows the sandbox's command. */
  readonly onMain?: (() => void) | undefined;
  /** Ends the waits for the ready command and the probe, as if both had succeeded. */
  readonly skipReadiness?: AbortSignal | undefined;
}

const ignore = (): void => undefined;

/**
 * Resolves when the command runs, and has passed its probe if it has one. A command without a probe
 * may have ended by then.
 * @throws AppError command_not_found, command_not_executable, guest_probe_failed
 */
export async function startImageCommand(start: ImageStart): Promise<void> {
  const { connection, isIdle, isGated = false } = start;
  const given = isGated ? toGatedGuest(start.guest) : start.guest;
  const guest = isIdle ? { ...given, command: [], args: [] } : given;
  if (isGated) await closeGate(connection);
  await startMain(connection, guest, (main) => {
    connection.setMain(main);
    start.onMain?.();
  });
  if (isIdle) return;
  await completeCommand({ ...start, guest });
  if (isGated) deferReadiness(start);
}

type Completion = Pick<ImageStart, "connection" | "guest" | "ports" | "clock" | "skipReadiness"> & {
  readonly signal?: AbortSignal;
};

/** Leaves the ready command and the probe of a gated guest to `openGate`, which may come after the start. */
export function deferReadiness({ connection, guest, ports, clock }: Completion): void {
  awaitAfterGate(connection, () => awaitReadiness({ connection, guest, ports, clock }));
}

/** For a guest whose start command runs already. */
export function awaitReadiness(completion: Completion): Promise<void> {
  const { start: { ready } = {}, ...rest } = completion.guest;
  const guest = ready === undefined ? rest : { ...rest, start: { ready } };
  return completeCommand({ ...completion, guest });
}

/** Runs the start command, and waits for the ready command and the probe. */
async function completeCommand(completion: Completion): Promise<void> {
  const { connection, guest, ports, clock, skipReadiness } = completion;
  const ended = new AbortController();
  void connection.closed.then(() => {
    ended.abort(
      new AppError("guest_probe_failed", "the guest's command ended before it was ready"),
    );
  });
  const signal = AbortSignal.any(
    [completion.signal ?? [], ended.signal, skipReadiness ?? []].flat(),
  );
  const deps = { clock, signal, onStep: ignore, onOutput: ignore };
  let leave = ignore;
  try {
    if (guest.start !== undefined) leave = await startBeside(connection, guest, deps);
    await awaitProbe({ ...deps, guest }, { connection, signal }, ports);
  } catch (error) {
    if (skipReadiness?.aborted !== true || error !== skipReadiness.reason) throw error;
  }
  leave();
}
