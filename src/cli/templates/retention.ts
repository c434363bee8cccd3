import type { Command } from "commander";
import type { RetentionReport } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags {
  json?: boolean;
  dryRun?: boolean;
  keepLast?: string;
  unusedTtl?: string;
}

/**
 * `retention`: applies the deletion rules for old and unused templates, or shows what they would
 * delete.
 */
export function registerRetention(program: Command, context: CliContext): void {
  withJson(program.command("retention"))
    .description("delete the templates that retention rules select, as daemons do by themselves")
    .option("--dry-run", "only show what would be deleted, and why the others are kept")
    .option(
      "--keep-last <n>",
      "templates to keep of each name or image, newest first (default: as configured)",
    )
    .option(
      "--unused-ttl <duration>",
      "delete templates unused for this long, such as 720h (default: as configured)",
    )
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const query = {
          dry_run: flags.dryRun,
          keep_last: flags.keepLast,
          unused_ttl: flags.unusedTtl,
        };
        const report = await client.call("POST /v1/retention", { query });
        context.io.out(flags.json === true ? json(report) : reportText(report));
      }),
    );
}

function reportText({ items, policy, in_touch, dry_run, held_back }: RetentionReport): Output {
  const { keep_last, unused_ttl_ms } = policy;
  if (keep_last === 0 && unused_ttl_ms === 0 && items.length === 0) {
    return "no retention rule is set: see retention_keep_last and retention_unused_ttl\n";
  }
  if (items.length === 0) return "nothing to delete\n";
  const fate = (retentionItem: RetentionReport["items"][number]): string => {
    if (retentionItem.kept_by !== "") return `kept: ${retentionItem.kept_by}`;
    if (retentionItem.error !== undefined) return `failed: ${retentionItem.error}`;
    if (retentionItem.deleted) return "deleted";
    return retentionItem.due_at === undefined
      ? "would be deleted"
      : `will be deleted at ${retentionItem.due_at}`;
  };
  const rows = items.map((retentionItem) => [
    retentionItem.template_id,
    retentionItem.line,
    retentionItem.status,
    retentionItem.created_at,
    retentionItem.last_used_at,
    retentionItem.reason,
    fate(retentionItem),
  ]);
  const head = ["TEMPLATE_ID", "LINE", "STATUS", "CREATED_AT", "LAST_USED_AT", "REASON", "STATE"];
  const isHeldBack = !in_touch || (dry_run && held_back !== undefined);
  const what = in_touch ? "automatic deletion is paused" : "nothing is deleted now";
  const note = isHeldBack ? `${what}: ${held_back ?? "see `doctor`"}\n` : "";
  return [table(head, rows), note];
}
