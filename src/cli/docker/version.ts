/** `version`: of this program, and of the nodes. */
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { json, table } from "../kit/table.ts";
import { listAll } from "../../client/api/pages.ts";
import { formatItems } from "../lists/format.ts";
import type { Output } from "../../client/api/plain-text.ts";

/** Has docker's fields. The server is the node that this client talks to. */
async function formatVersions(client: Client, own: string, format: string): Promise<Output> {
  const { version } = await client.call("GET /v1/nodes/self");
  const all = { Client: { Version: own }, Server: { Version: version } };
  return formatItems(format, [all], {
    Client: () => all.Client,
    "Client.Version": () => own,
    Server: () => all.Server,
    "Server.Version": () => version,
  });
}

/** The program's own version is printed also when no daemon responds. */
export async function printVersions(
  io: CliIo,
  client: Client,
  own: string,
  flags: { readonly json?: boolean; readonly format?: string },
): Promise<void> {
  if (flags.format !== undefined) return io.out(await formatVersions(client, own, flags.format));
  if (flags.json !== true) io.out(`client: ${own}\n`);
  const nodes = (await listAll(client, "GET /v1/nodes")).map(
    ({ node_id, version, driver, healthy }) => ({ node_id, version, driver, healthy }),
  );
  const rows = nodes.map((node) => [
    node.node_id,
    node.version,
    node.driver,
    node.healthy ? "up" : "down",
  ]);
  io.out(
    flags.json === true
      ? json({ client: own, nodes })
      : ["\n", table(["NODE", "VERSION", "DRIVER", "STATUS"], rows)],
  );
}
