/**
 * Lets a main command take its first steps before a client looks at their result. With dockerd these
 * steps take less time than the client's next request, and scripts rely on that.
 */
import { withTimeLimit } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { readText } from "./guest-commands.ts";

/** A number of requests, unlike a time, grows with emulation and with the load of the host. */
const MAX_CHECKS = 200;
/** Without a pause, the checks would take the guest's processor from the command. */
const PAUSE_MS = 5;
/** Some short waits in the kernel look like an idle guest. */
const IDLE_CHECKS = 2;
const MAX_AGE_MS = 5_000;

const startups = new WeakMap<AgentConnection, Promise<void>>();

/** Reports whether a program runs or waits for the disk. The agent is the first running program. */
async function isGuestBusy(connection: AgentConnection): Promise<boolean> {
  const stat = await readText(connection, "/proc/stat");
  const [, running, blocked] = /^procs_running (\d+)\nprocs_blocked (\d+)/m.exec(stat) ?? [];
  return Number(running) + Number(blocked) > 1;
}

async function awaitIdle(connection: AgentConnection): Promise<void> {
  let idleChecks = 0;
  for (let left = MAX_CHECKS; left > 0 && connection.commandAgeMs < MAX_AGE_MS; left--) {
    idleChecks = (await isGuestBusy(connection)) ? 0 : idleChecks + 1;
    if (idleChecks === IDLE_CHECKS) return;
    await connection.clock.sleep(PAUSE_MS);
  }
}

/** Resolves when a new main command first waits, or has been busy for a while. Never rejects. */
export async function awaitStartup(connection: AgentConnection): Promise<void> {
  if (connection.commandAgeMs >= MAX_AGE_MS) return;
  const limit = { clock: connection.clock, ms: MAX_AGE_MS };
  const startup =
    startups.get(connection) ?? withTimeLimit(awaitIdle(connection), limit).catch(() => undefined);
  startups.set(connection, startup);
  await startup;
}
