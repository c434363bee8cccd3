/** Tells a guest's own files from those of volumes and host folders, which have other users. */
import type { AgentConnection } from "./agent-connection.ts";
import { startCommand } from "./guest-commands.ts";

const ROOT = { name: "root", uid: 0, gid: 0, groups: [], home: "/" };
const MAX_OUTPUT_BYTES = 65_536;

/** Returns those of the paths that exist on the root disk, after following their links. */
export async function selectOnRootDisk(
  connection: AgentConnection,
  paths: readonly string[],
): Promise<string[]> {
  if (paths.length === 0) return [];
  const argv = ["stat", "-L", "-c", "%d %n", "/", ...paths];
  const command = { argv, env: [], user: "", account: ROOT, workingDir: "/" };
  const { stream } = await startCommand(connection, command, { tool: true });
  const lines = (await stream.collect(MAX_OUTPUT_BYTES)).bytes.toString().split("\n");
  const device = lines.map((line) => /^(\d+) \/$/.exec(line)?.[1]).find(Boolean);
  return paths.filter((path) => device !== undefined && lines.includes(`${device} ${path}`));
}
