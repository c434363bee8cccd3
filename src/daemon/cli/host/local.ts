/** The commands that need no running daemon, and the daemon itself. */
import type { Command } from "commander";
import type { ProcessPorts } from "../../start/serve.ts";
import { registerDaemon } from "./daemon.ts";
import { registerGuest } from "./guest.ts";
import { registerImage } from "./image.ts";
import type { CliIo } from "../kit/io.ts";
import { registerRuntime } from "./runtime.ts";
import { registerUnits } from "./units.ts";

export function registerLocal(program: Command, io: CliIo, ports: ProcessPorts): void {
  registerDaemon(program, io, ports);
  registerImage(program, io, ports);
  registerGuest(program, io);
  registerRuntime(program, io);
  registerUnits(program, io, process.argv[1] ?? "");
}
