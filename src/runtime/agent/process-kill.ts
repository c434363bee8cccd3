/** Kills a command with everything that it has started, also with the agents of earlier releases. */
import type { AgentConnection } from "./agent-connection.ts";
import { KILL_PROTOCOL, REQUEST, encode } from "./frames.ts";
import { startCommand, type Started } from "./guest-commands.ts";

const SIGKILL = 9;
const TARGET = { group: 1, descendants: 2 } as const;
const RETRY_MS = 250;

/**
 * Finds processes by their parents and sessions, and stops them first, so that they start no more.
 * The command's reaper, if it has one, is the parent of its orphans. Uses only the shell's builtins.
 */
const KILL_SCRIPT = `
inspect() { read -r line <"/proc/$1/stat" && set -- \${line##*) } && parent=$2 session=$4; }
found=" $1 " reaper=none before=
if inspect "$1"; then
  # The number of an ended command may belong to another process by now.
  [ "$2" = ended ] && exit
  kill -STOP "-$1"
  [ "$parent" -gt 1 ] && reaper=$parent
fi
while [ "$found" != "$before" ]; do
  before=$found
  for path in /proc/[0-9]*; do
    pid=\${path#/proc/}
    case $found in *" $pid "*) continue; esac
    inspect "$pid" || continue
    case "$found$reaper " in *" $parent "* | *" $session "*) kill -STOP "$pid"; found="$found$pid "; esac
  done
done
kill -KILL $found`;

async function runKillScript(
  connection: AgentConnection,
  pid: number,
  state: "running" | "ended",
): Promise<void> {
  const argv = ["sh", "-c", KILL_SCRIPT, "kill", String(pid), state];
  const command = { argv, env: [], user: "", workingDir: "/" };
  const { stream } = await startCommand(connection, command, { tool: true, inContainer: true });
  await stream.collect();
}

/** The agent handles frames in their order. */
const awaitHandled = (connection: AgentConnection) => connection.open(REQUEST.clock).started;

/** Kills what a command that has ended has left behind. */
export async function killLeftovers(connection: AgentConnection, pid: number): Promise<void> {
  if (connection.protocol < KILL_PROTOCOL) return runKillScript(connection, pid, "ended");
  connection.send(REQUEST.killLeftovers, 0, encode(pid));
  await awaitHandled(connection);
}

/** See `GuestProcess.kill`. */
export async function killCommand(
  connection: AgentConnection,
  { stream, pid }: Started,
): Promise<void> {
  if (stream.isOver && (await stream.over) !== undefined) return killLeftovers(connection, pid);
  const isByAgent = connection.protocol >= KILL_PROTOCOL;
  if (!isByAgent) {
    await runKillScript(connection, pid, "running").catch((error: unknown) => {
      // The next attempt needs the command alive. A guest without room for a shell loses the group.
      if (connection.isHeld) throw error;
    });
  }
  stream.control(REQUEST.signal, SIGKILL, isByAgent ? TARGET.descendants : TARGET.group);
  await awaitHandled(connection);
}

/** Enforces a timeout that the agent does not know. @param deadline a time of day */
export function killAt(connection: AgentConnection, started: Started, deadline: number): void {
  const { clock } = connection;
  const { stream } = started;
  const kill = (): void => {
    stream.isPastDeadline = true;
    killCommand(connection, started).catch(() => {
      // The connection of a paused sandbox takes requests again after the resume.
      if (!stream.isOver) timer = clock.after(RETRY_MS, kill);
    });
  };
  let timer = clock.after(Math.max(0, deadline - clock.now()), kill);
  void stream.over.then(() => timer.cancel());
}
