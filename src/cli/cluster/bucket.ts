/** `bucket status` and `bucket release`. */
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import type { BucketStatus } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, lines, table, sections } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter bucket status
  templatecenter bucket status --wait
  templatecenter bucket release 0123456789abcdef
`;
const POLL_MS = 2_000;

function statusText(status: BucketStatus): Output {
  const { url, key_id, stored_count, pending_count, pending, other_clusters } = status;
  const others = other_clusters.map(({ id, entry_count }) => `${id} (${entry_count} entries)`);
  const head = lines([
    ["url", url],
    ["key_id", key_id],
    ["stored", stored_count],
    ["pending", pending_count],
    ["other_clusters", others.join(", ")],
  ]);
  const rows = pending.map(({ kind, id, reason }) => [kind, id, reason]);
  return rows.length === 0 ? head : sections(head, table(["PENDING", "ID", "REASON"], rows));
}

function assertUsable({ url, problem }: BucketStatus): void {
  if (url !== "" && problem === undefined) return;
  const why = problem ?? "this node has no bucket_url";
  throw new AppError("bucket_unavailable", `the bucket cannot be used: ${why}`);
}

export function registerBucket(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("bucket")
    .description("inspect the S3 bucket that holds images, snapshots and checkpoints")
    .addHelpText("before", EXAMPLES);
  withJson(group.command("status"))
    .description("show whether the bucket works, and what it does not have yet")
    .option("--wait", "wait until it has everything")
    .action((flags: { json?: true; wait?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const read = async () => await client.call("GET /v1/bucket");
        let status = await read();
        for (let reported = 0; flags.wait && status.pending_count > 0; status = await read()) {
          if (status.pending_count !== reported) io.err(`pending: ${status.pending_count}\n`);
          reported = status.pending_count;
          await io.clock.sleep(POLL_MS, { signal: io.interrupted });
        }
        if (flags.json) io.out(json(status));
        assertUsable(status);
        if (!flags.json) io.out(statusText(status));
      }),
    );
  group
    .command("release")
    .description(
      "let the data be collected that only another cluster, such as a lost one, has used",
    )
    .argument("<cluster>", "its id in `bucket status`")
    .option("--accept-data-loss", "also while this cluster has pending uploads")
    .action((id: string, flags: { acceptDataLoss?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { accept_data_loss: flags.acceptDataLoss };
        await client.call("DELETE /v1/bucket/clusters/{id}", { params: { id }, query });
        io.out(`cluster released: ${id}\n`);
      }),
    );
}
