/** Lists the processes of a guest, with busybox's `ps`. */
import { AppError, type ProcessRow } from "../../domain/index.ts";
import { AgentConnection } from "./agent-connection.ts";
import { startCommand } from "./guest-commands.ts";
import { IDLE } from "./guest-start.ts";
import { withProcessUse } from "./process-use.ts";
import { isOldIdleProcess } from "../old-guests/index.ts";

const PS = ["ps", "-o", "pid,ppid,user,args"];
const MAX_BYTES = 4 * 1_048_576;

export async function listGuestProcesses(connection: AgentConnection): Promise<ProcessRow[]> {
  const { stream, pid: own } = await startCommand(
    connection,
    { argv: PS, env: [], user: "", workingDir: "/" },
    { tool: true, inContainer: true },
  );
  const { bytes, end } = await stream.collect(MAX_BYTES);
  if (end.code !== 0)
    throw new AppError("sandbox_unavailable", `the guest's ps has failed with code ${end.code}`);
  const rows = [...bytes.toString().matchAll(/^ *(\d+) +(\d+) (\S+) +(?:\{[^}\n]*\} )?(.*)$/gm)]
    .map(([, pid, parent, user = "", command = ""]) => ({
      pid: Number(pid),
      parent_pid: Number(parent),
      user,

      command,
    }))
    .filter(({ pid, parent_pid, command }) => {
      const isOurs =
        command === IDLE.join(" ") ||
        isOldIdleProcess(command, parent_pid) ||
        (parent_pid === 0 && command === "reaper");
      return pid !== own && !isOurs;
    });
  return withProcessUse(connection, rows);
}
