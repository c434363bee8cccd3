/** Reads which served mounts a guest has, from an earlier connection or from its original. */
import type { AgentConnection } from "./agent-connection.ts";
import { readText, startCommand } from "./guest-commands.ts";

const MAX_PATH_BYTES = 4_096;

const unescapePath = (text: string): string =>
  text.replace(/\\([0-3][0-7]{2})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)));

/** Asks no client, unless a link inside a served mount leads to the path. */
export async function isServedAt(connection: AgentConnection, path: string): Promise<boolean> {
  const table = await readText(connection, "/proc/1/mounts");
  const served = [...table.matchAll(/^client (\S+) fuse /gm)].map(([, at = ""]) =>
    unescapePath(at),
  );
  if (served.length === 0 || served.includes(path)) return served.length > 0;
  // A link of the image may have led the mount elsewhere.
  const command = { argv: ["readlink", "-f", path], env: [], user: "", workingDir: "/" };
  const { stream } = await startCommand(connection, command, { tool: true });
  return served.includes((await stream.collect(MAX_PATH_BYTES)).bytes.toString().slice(0, -1));
}
