/** `sandbox stats`: what sandboxes use. */
import type { Command } from "commander";
import { formatBytes } from "../../domain/core.ts";
import type { SandboxStats } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";

const HEAD = ["SANDBOX_ID", "CPU", "MEMORY", "ON_HOST", "DISK", "RECEIVED", "SENT"];

export function registerStats(group: Command, context: CliContext): void {
  withJson(group.command("stats"))
    .description("show what sandboxes use: processors, memory, disk and network")
    .argument("[sandboxes...]", "sandbox ids or names (default: all of this node)")
    .action(async (ids: string[], flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const wanted = ids.length > 0 ? ids : await runningOn(client);
        const items = await Promise.all(
          wanted.map((id) => client.call("GET /v1/sandboxes/{id}/stats", { params: { id } })),
        );
        context.io.out(flags.json === true ? json({ items }) : table(HEAD, items.map(statsRow)));
      }),
    );
}

async function runningOn(client: Client): Promise<string[]> {
  const query = { status: "RUNNING" };
  const { items } = await client.call("GET /v1/sandboxes", { query });
  return items.map(({ sandbox_id }) => sandbox_id);
}

const size = (bytes: number | undefined): string => (bytes === undefined ? "" : formatBytes(bytes));
const share = (used: number | undefined, total: number | undefined): string =>
  used === undefined ? "" : `${size(used)} / ${size(total)}`;

const statsRow = (stats: SandboxStats): string[] => [
  stats.sandbox_id,
  stats.cpu_used_pct === undefined ? "" : `${stats.cpu_used_pct} %`,
  share(stats.memory_used_bytes, stats.memory_total_bytes),
  size(stats.memory_host_bytes),
  share(stats.disk_used_bytes, stats.disk_total_bytes),
  size(stats.network_received_bytes),
  size(stats.network_sent_bytes),
];
