import type { ProcessRow } from "../../../domain/index.ts";
import { AgentConnection } from "./agent-connection.ts";
import { startCommand } from "./guest-commands.ts";
import { IDLE, IDLE_SLEEP } from "./guest-start.ts";

/** Lists the processes of a guest, with busybox's `ps`. */

const PS = ["ps", "-o", "pid,ppid,user,time,args"];
const MAX_BYTES = 4 * 1_048_576;

export async function listGuestProcesses(connection: AgentConnection): Promise<ProcessRow[]> {
  const { stream, pid: own } = await startCommand(
    connection,
    { argv: PS, env: [], user: "", workingDir: "/" },
    { tool: true },
  );
  const { bytes } = await stream.collect(MAX_BYTES);
  return [...bytes.toString().matchAll(/^ *(\d+) +(\d+) (\S+) +(\S+) (?:\{[^}\n]*\} )?(.*)$/gm)]
    .map(([, pid, parent, user = "", cpu_time = "", command = ""]) => ({
      pid: Number(pid),
      parent_pid: Number(parent),
      user,
      cpu_time,
      command,
    }))
    .filter(({ pid, parent_pid, command }) => {
      const isOurs =
        command === IDLE.join(" ") ||
        (parent_pid === 1 && command === IDLE_SLEEP) ||
        (parent_pid === 0 && command === "reaper");
      return pid !== own && !isOurs;
    });
}
