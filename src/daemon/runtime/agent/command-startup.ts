/**
 * Lets a main command take its first steps before a client looks at their result. With dockerd these
 * steps take less time than the client's next request, and scripts rely on that.
 */
import type { AgentConnection } from "./agent-connection.ts";
import { readText } from "./guest-commands.ts";

/** A number of requests, unlike a time, grows with emulation and with the load of the host. */
const MAX_CHECKS = 100;
const MAX_AGE_MS = 5_000;

const startups = new WeakMap<AgentConnection, Promise<void>>();

/** Reports whether a program runs or waits for the disk. The agent is the first running program. */
export async function isGuestBusy(connection: AgentConnection): Promise<boolean> {
  const stat = await readText(connection, "/proc/stat");
  const [, running, blocked] = /^procs_running (\d+)\nprocs_blocked (\d+)/m.exec(stat) ?? [];
  return Number(running) + Number(blocked) > 1;
}

async function awaitIdle(connection: AgentConnection): Promise<void> {
  for (let left = MAX_CHECKS; left > 0 && connection.commandAgeMs < MAX_AGE_MS; left--)
    if (!(await isGuestBusy(connection))) return;
}

/** Resolves when a new main command first waits, or has been busy for a while. Never rejects. */
export async function awaitStartup(connection: AgentConnection): Promise<void> {
  if (connection.commandAgeMs >= MAX_AGE_MS) return;
  if (!startups.has(connection))
    startups.set(
      connection,
      awaitIdle(connection).catch(() => undefined),
    );
  await startups.get(connection);
}
