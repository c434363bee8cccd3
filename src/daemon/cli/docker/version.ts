/** `version`: of this program, and of the nodes. */
import type { NodeFact } from "../../../domain/index.ts";
import type { Client } from "../kit/client.ts";
import type { CliIo } from "../kit/io.ts";
import { json, table } from "../kit/table.ts";
import { allPages } from "../kit/template-args.ts";

/** The program's own version is printed also when no daemon responds. */
export async function printVersions(
  io: CliIo,
  client: Client,
  own: string,
  flags: { readonly json?: boolean },
): Promise<void> {
  if (flags.json !== true) io.out(`client: ${own}\n`);
  const nodes = (await allPages<NodeFact>(client, "/v1/nodes")).map(
    ({ node_id, version, driver, healthy }) => ({ node_id, version, driver, healthy }),
  );
  const rows = nodes.map((one) => [
    one.node_id,
    one.version,
    one.driver,
    one.healthy ? "up" : "down",
  ]);
  io.out(
    flags.json === true
      ? json({ client: own, nodes })
      : `\n${table(["NODE", "VERSION", "DRIVER", "STATUS"], rows)}`,
  );
}
