/** The host's own kills and timeouts, for agents without `killDescendants` and `enforceTimeouts`. */
import { z } from "zod";
import type { Clock, GuestCommand } from "../../domain/index.ts";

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

/** Returns the busybox command that kills a command with everything that it has started. */
export const toKillScript = (pid: number, state: "running" | "ended"): GuestCommand => ({
  argv: ["sh", "-c", KILL_SCRIPT, "kill", String(pid), state],
  env: [],
  user: "",
  workingDir: "/",
});

interface ProcessStream {
  isPastDeadline: boolean;
  readonly isOver: boolean;
  readonly over: Promise<unknown>;
}

/** Enforces a timeout that the agent does not know. @param deadline a time of day */
export function killAt(
  deadline: number,
  stream: ProcessStream,
  kill: () => Promise<void>,
  clock: Clock,
): void {
  const tryKill = (): void => {
    stream.isPastDeadline = true;
    kill().catch(() => {
      // The connection of a paused sandbox takes requests again after the resume.
      if (!stream.isOver) timer = clock.after(RETRY_MS, tryKill);
    });
  };
  let timer = clock.after(Math.max(0, deadline - clock.now()), tryKill);
  void stream.over.then(() => timer.cancel());
}

const envdNoteSchema = z.object({ until: z.number() });

/** Release 0.4.0 has kept the timeout of a process of envd in the note of that dialect. */
export const findDeadlineInNote = (note: unknown): number | undefined =>
  envdNoteSchema.safeParse(note).data?.until;
