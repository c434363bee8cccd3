/** The commands that need no running daemon, and the daemon itself. */
import type { Command } from "commander";
import type { ProcessPorts } from "../../daemon/start/serve.ts";
import { registerDaemon } from "./daemon.ts";
import { registerGuest } from "./guest.ts";
import { registerImage } from "./image.ts";
import type { CliIo } from "../../client/api/io.ts";
import { registerRuntime } from "./runtime.ts";
import { registerUnits } from "./units.ts";

/** @param only see `registerCommands` */
export function registerLocal(
  program: Command,
  io: CliIo,
  ports: ProcessPorts,
  only?: string,
): void {
  const isNeeded = (...names: string[]) => only === undefined || names.includes(only);
  if (isNeeded("daemon", "config")) registerDaemon(program, io, ports);
  if (isNeeded("image")) registerImage(program, io, ports);
  if (isNeeded("guest")) registerGuest(program, io);
  if (isNeeded("runtime")) registerRuntime(program, io);
  if (isNeeded("install-units")) registerUnits(program, io, process.argv[1] ?? "");
}
