/** `usage`: what projects have consumed. */
import { Option, type Command } from "commander";
import { formatBytes } from "../../domain/core.ts";
import type { UsageReport } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";
import type { QueryOf } from "../../client/api/route-types.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface UsageFlags {
  readonly json?: boolean;
  readonly csv?: boolean;
  readonly project?: string;
  readonly since?: string;
  readonly until?: string;
  readonly period?: QueryOf<"GET /v1/usage">["period"];
}

const GIB_HOUR = 1_024 * 3_600;

const usageText = ({ items }: UsageReport): Output =>
  table(
    [
      "PROJECT",
      "FROM",
      "SANDBOX_S",
      "CPU_S",
      "MEMORY_GIB_H",
      "DISK_GIB_H",
      "NET_IN",
      "NET_OUT",
      "API_IN",
      "API_OUT",
    ],
    items.map((row) => [
      row.project,
      row.period_start.replace(/:00\.000Z$/, "Z"),
      row.sandbox_seconds.toFixed(0),
      row.cpu_seconds.toFixed(0),
      (row.memory_mib_seconds / GIB_HOUR).toFixed(3),
      (row.disk_mib_seconds / GIB_HOUR).toFixed(3),
      ...[row.network_in_bytes, row.network_out_bytes, row.api_in_bytes, row.api_out_bytes].map(
        (bytes) => formatBytes(bytes),
      ),
    ]),
  );

export function registerUsage(program: Command, context: CliContext): void {
  const { io } = context;
  withJson(program.command("usage"))
    .description("show the time, processors, memory, disk and traffic that projects have consumed")
    .option("--project <name>", "only this project")
    .option("--since <time>", "an age such as 2h or 7d, or a date; default: the start of the month")
    .option("--until <time>", "an age or a date, as for --since; default: now")
    .addOption(
      new Option("--period <period>", "one row for each of these, in UTC").choices([
        "total",
        "month",
        "day",
        "hour",
      ]),
    )
    .addOption(new Option("--csv", "print CSV").conflicts("json"))
    .action(async (flags: UsageFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { project, since, until, period } = flags;
        const report = await client.call("GET /v1/usage", {
          query: { project, since, until, period },
        });
        for (const { node_id, reason } of report.unanswered) {
          io.err(`warning: the usage on ${node_id} may be incomplete: ${reason}\n`);
        }
        if (flags.csv === true) {
          const { usageCsv } = await import("../../domain/access/usage-csv.ts");
          await io.write(Buffer.from(usageCsv(report.items)));
        } else {
          io.out(flags.json === true ? json(report) : usageText(report));
        }
      }),
    );
}
