/** Kills a command with everything that it has started. */
import type { AgentConnection } from "./agent-connection.ts";
import { REQUEST, encode } from "./frames.ts";
import { startCommand, type Started } from "./guest-commands.ts";
import { agentCan, toKillScript } from "../old-guests/index.ts";

const SIGKILL = 9;
const TARGET = { group: 1, descendants: 2 } as const;

async function runKillScript(
  connection: AgentConnection,
  pid: number,
  state: "running" | "ended",
): Promise<void> {
  const command = toKillScript(pid, state);
  const { stream } = await startCommand(connection, command, { tool: true, inContainer: true });
  await stream.collect();
}

/** The agent handles frames in their order. */
const awaitHandled = (connection: AgentConnection) => connection.open(REQUEST.clock).started;

/** Kills what a command that has ended has left behind. */
export async function killLeftovers(connection: AgentConnection, pid: number): Promise<void> {
  if (!agentCan(connection, "killDescendants")) return runKillScript(connection, pid, "ended");
  connection.send(REQUEST.killLeftovers, 0, encode(pid));
  await awaitHandled(connection);
}

/** See `GuestProcess.kill`. */
export async function killCommand(
  connection: AgentConnection,
  { stream, pid }: Started,
): Promise<void> {
  if (stream.isOver && (await stream.over) !== undefined) return killLeftovers(connection, pid);
  const isByAgent = agentCan(connection, "killDescendants");
  if (!isByAgent) {
    await runKillScript(connection, pid, "running").catch((error: unknown) => {
      // The next attempt needs the command alive. A guest without room for a shell loses the group.
      if (connection.isHeld) throw error;
    });
  }
  stream.control(REQUEST.signal, SIGKILL, isByAgent ? TARGET.descendants : TARGET.group);
  await awaitHandled(connection);
}
