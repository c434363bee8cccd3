/** The programs that the host copies into a guest when it needs them. */
import { readFile } from "node:fs/promises";
import { findProgram } from "../../system/programs.ts";
import { AgentConnection } from "./agent-connection.ts";
import { tryOpen } from "./file-work.ts";

/** Only the kernels of arm64 have this file. Agents do not report their architecture. */
const ARM64_FILE = "/sys/devices/system/cpu/cpu0/regs/identification/midr_el1";

export async function readGuestProgram(
  connection: AgentConnection,
  name: "copy-files" | "grow-volume" | "mount-volumes" | "run-command",
): Promise<Buffer> {
  return readFile(
    findProgram(name, (await tryOpen(connection, ARM64_FILE)) === 0 ? "arm64" : "amd64"),
  );
}
