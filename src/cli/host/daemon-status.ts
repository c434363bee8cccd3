/** `daemon status`. */
import { type CliIo, ExitCode } from "../../client/api/io.ts";
import { startCommand } from "../../client/api/start-hint.ts";
import { json, lines } from "../kit/table.ts";
import { findDaemon, findDaemonPid } from "./daemon-process.ts";

/** As `systemctl status` has it. */
const EXIT_NOT_RUNNING = 3;

export async function showDaemon(
  io: CliIo,
  data_dir: string,
  flags: { json?: boolean },
): Promise<void> {
  const daemon = await findDaemon(io, data_dir);
  const status = daemon ? { status: "running", ...daemon } : { status: "stopped", data_dir };
  io.out(flags.json ? json(status) : lines(Object.entries(status)));
  if (daemon !== undefined) return;
  const pid = await findDaemonPid(data_dir);
  if (pid === undefined) {
    await (await import("./daemon-stop.ts")).noteRunningGuests(io, data_dir);
    io.err(`hint: start it with: ${startCommand(data_dir)}\n`);
  } else io.err(`note: a daemon (process ${pid}) is starting or stopping\n`);
  throw new ExitCode(EXIT_NOT_RUNNING);
}
