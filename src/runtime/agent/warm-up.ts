/**
 * Lets a guest of the warm pool do once what a sandbox's first command needs. An emulated guest has
 * translated that code afterwards, and every guest has its pages mapped.
 */
import { isAppError, type Clock, type Random } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { REQUEST } from "./frames.ts";
import { startCommand } from "./guest-commands.ts";
import { tryScratchDisk } from "./guest-machine.ts";
import { createIdentity } from "./identity.ts";

/** The usual steps of a login shell. The image's own profile could change something. */
const SCRIPT = '. /dev/null; [ "$(id -u)" = 0 ]; for name in /etc/*; do [ -r "$name" ]; done; echo';
const SHELLS = ["/bin/bash", "/bin/sh"];
/** Owns no files. */
const NOBODY = "65534:65534";

async function runShell(connection: AgentConnection): Promise<void> {
  const run = async (shell: string, tool: boolean) => {
    const command = { argv: [shell, "-c", SCRIPT], env: [], user: NOBODY, workingDir: "/" };
    await (await startCommand(connection, command, { tool })).stream.collect(65_536);
  };
  for (const shell of SHELLS) {
    try {
      return await run(shell, false);
    } catch (error) {
      if (isAppError(error, "command_not_executable")) break;
      if (!isAppError(error, "command_not_found")) throw error;
    }
  }
  await run("sh", true);
}

/**
 * The guest keeps the time and the names of its template, so that its programs are as in a snapshot
 * that was taken a moment later.
 * @param hasImage false for the guest of a base snapshot, whose disk is a scratch disk
 * @throws the connection's failure
 */
export async function warmUp(
  connection: AgentConnection,
  subnet: string | undefined,
  hasImage: boolean,
  deps: { readonly clock: Clock; readonly random: Random },
): Promise<void> {
  await connection.ready;
  const { offsetMs } = await connection.clockOffset();
  const identity = createIdentity(undefined, subnet, deps);
  // The agent rewrites only a file that differs, as some files of each sandbox do.
  const files = { ...identity.files, hosts: `${identity.files["hosts"]}\n` };
  connection.renew({ ...identity, files, epochMs: identity.epochMs + offsetMs });
  // A client's first request makes the agent open a socket. Nothing listens on port 0, and the
  // refusal is not awaited, because the guest's firewall may drop it.
  connection.open(REQUEST.dial, 0, 4, 0).drop();
  if (!hasImage) await tryScratchDisk(connection);
  await runShell(connection);
}
