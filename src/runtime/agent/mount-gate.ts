/**
 * Keeps an image's command waiting until the guest has all its mounts (native/guest/mount-volumes).
 * The command begins as the gate's program, and continues when the host deletes that program. So any
 * daemon can open the gate, also after a pause, a move or a crash.
 */
import { constants } from "node:os";
import { posix } from "node:path";
import type { GuestSpec } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { fileError } from "./errors.ts";
import { tryOpen, workOn, writeBytes } from "./file-work.ts";
import { readGuestProgram } from "./guest-programs.ts";
import { idles } from "./guest-start.ts";

const GATE = "/dev/.await-mounts";

/** By connection: the waits for the ready command and the probe, which begin when the gate opens. */
const readinessWaits = new WeakMap<AgentConnection, () => Promise<void>>();

/** Reports whether the guest runs a program of its image. */
export const hasOwnCommand = (guest: GuestSpec): boolean =>
  !idles(guest) || guest.start?.command !== undefined;

/** Returns the guest whose commands wait at the gate, and whose readiness is not awaited. */
export function toGatedGuest(guest: GuestSpec): GuestSpec {
  const { probe: _probe, start, ...rest } = guest;
  const folder = posix.resolve("/", guest.workingDir);
  return {
    ...rest,
    command: idles(guest) ? guest.command : [GATE, folder, ...guest.command],
    ...(start?.command !== undefined && {
      start: { command: `${GATE} "$PWD" && cd "$PWD" || exit\n${start.command}` },
    }),
  };
}

/** Call this before the start of a gated guest's command. @throws AppError file_failed */
export async function closeGate(connection: AgentConnection): Promise<void> {
  const program = await readGuestProgram(connection, "mount-volumes");
  const error = await writeBytes(connection, GATE, program, { mode: 0o755 });
  if (error !== 0) throw fileError(GATE, error);
}

export function awaitAfterGate(connection: AgentConnection, awaitReady: () => Promise<void>): void {
  readinessWaits.set(connection, awaitReady);
}

/**
 * Does nothing in a guest without a gate. Resolves when the command is ready.
 * @throws AppError file_failed, guest_probe_failed
 */
export async function openGate(connection: AgentConnection): Promise<void> {
  if ((await tryOpen(connection, GATE)) === constants.errno.ENOENT) return;
  const { error } = await workOn(connection, "r", GATE);
  if (error !== 0) throw fileError(GATE, error);
  const awaitReady = readinessWaits.get(connection);
  readinessWaits.delete(connection);
  await awaitReady?.();
}
