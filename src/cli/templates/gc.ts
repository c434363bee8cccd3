import { Option, type Command } from "commander";
import { prune } from "../../client/api/prune.ts";
import { describeStatus, formatBytes } from "../../domain/core.ts";
import type {
  ArtifactWhy,
  GcReport,
  PruneReport,
  TemplateWhy,
  Unusable,
} from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { json, lines, table, sections } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface GcFlags {
  readonly json?: boolean;
  readonly dryRun?: boolean;
  readonly remove?: string;
  readonly now?: boolean;
  readonly buildCache?: boolean;
}

/** `gc` and `why`: deletes unused artifacts, and explains why something is kept or missing. */
export function registerGc(program: Command, context: CliContext): void {
  const { io } = context;
  withJson(program.command("gc"))
    .description(
      "delete artifacts that nothing has referred to for the grace period, and free the space of files that guests have deleted",
    )
    .option("--dry-run", "only show what would be deleted, why, and how many bytes")
    .addOption(
      new Option(
        "--remove <name>",
        "delete only the kept file or folder of this name, for good",
      ).conflicts("dryRun"),
    )
    .addOption(
      new Option("--now", "delete only unused artifacts, without their grace period").conflicts([
        "dryRun",
        "remove",
      ]),
    )
    .addOption(
      new Option("--build-cache", "like --now, and also empty the cache of build steps").conflicts([
        "dryRun",
        "remove",
      ]),
    )
    .action(async (flags: GcFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { remove, dryRun, now, buildCache } = flags;
        if (now === true || buildCache === true) {
          const pruned = await prune(
            client,
            buildCache ? { build_cache: { all_projects: true } } : {},
          );
          return io.out(flags.json === true ? json(pruned) : prunedText(pruned));
        }
        const query = remove === undefined ? { dry_run: dryRun } : { remove };
        const report = await client.call("POST /v1/gc", { query });
        io.out(flags.json === true ? json(report) : reportText(report));
        if (!flags.json && !dryRun && report.items.some(isInGrace))
          io.err("artifacts keep their space until DUE_AT: `gc --now` frees it at once\n");
      }),
    );
  const why = program
    .command("why")
    .description("explain why something is kept, or missing on a node");
  withJson(why.command("artifact"))
    .description("show every reference to an artifact, on every node")
    .argument("<artifact>", "artifact id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const response = await client.call("GET /v1/artifacts/{id}/why", { params: { id } });
        io.out(flags.json === true ? json(response) : artifactText(response));
      }),
    );
  withJson(why.command("template"))
    .description("show what uses a template or snapshot, and why it is not ready on a node")
    .argument("<template>", "id or name")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const response = await client.call("GET /v1/templates/{id}/why", { params: { id } });
        io.out(flags.json === true ? json(response) : templateText(response));
      }),
    );
}

/** `artifact undelete`. */
export function registerUndelete(group: Command, context: CliContext): void {
  withJson(group.command("undelete"))
    .description("keep an artifact that is about to be deleted")
    .argument("<artifact>", "artifact id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const artifact = await client.call("POST /v1/artifacts/{id}/undelete", { params: { id } });
        const until = new Date(artifact.gc_deadline * 1_000).toISOString();
        const said = `artifact ${artifact.artifact_id} is kept until ${until}\n`;
        context.io.out(flags.json === true ? json(artifact) : said);
      }),
    );
}

const isInGrace = ({ status, step }: GcReport["items"][number]): boolean =>
  status === "READY" && step === "none";

const prunedText = ({ freed_bytes, unanswered }: PruneReport): Output => [
  `freed ${formatBytes(freed_bytes)}\n`,
  ...unanswered.map(({ node_id, reason }) => `${node_id} is not pruned: ${reason}\n`),
];

const isEmpty = ({ items, orphans, evictions, unanswered, unusable = [] }: GcReport): boolean =>
  items.length + orphans.length + evictions.length + unanswered.length + unusable.length === 0;

function reportText(report: GcReport): Output {
  const { trimmed_bytes: trimmed } = report;
  const parts = [
    ...(isEmpty(report) && trimmed === undefined ? ["nothing to delete\n"] : []),
    ...(trimmed === undefined
      ? []
      : [`freed ${formatBytes(trimmed)} of deleted files in sandboxes and volumes\n`]),
    ...(report.items.length === 0 ? [] : [artifactsText(report)]),
    ...(report.orphans.length === 0 ? [] : [orphansText(report)]),
    ...(report.unusable === undefined || report.unusable.length === 0
      ? []
      : [unusableText(report.unusable)]),
    ...(report.evictions.length === 0 ? [] : [evictionsText(report)]),
    ...report.unanswered.map(({ node_id, reason }) => `no response from ${node_id}: ${reason}\n`),
    ...(report.in_touch ? [] : [`nothing is deleted now: ${report.held_back ?? "see `doctor`"}\n`]),
  ];
  return sections(...parts);
}

const orphansText = ({ orphans }: GcReport): Output =>
  table(
    ["ORPHAN_FILES", "NODE_ID", "SIZE", "CHANGED_AT", "DUE_AT", "STATE"],
    orphans.map((orphan) => [
      `${orphan.folder}/${orphan.name}`,
      orphan.node_id,
      formatBytes(orphan.bytes),
      orphan.changed_at,
      orphan.kept === undefined ? orphan.due_at : "never",
      orphan.error ??
        (orphan.removed ? "removed" : ["kept", orphan.kept].filter(Boolean).join(": ")),
    ]),
  );

const unusableText = (unusable: readonly Unusable[]): Output =>
  table(
    ["NOT_USABLE", "NODE_ID", "REASON"],
    unusable.map(({ name, node_id, reason }) => [name, node_id, reason]),
  );

const evictionsText = ({ evictions }: GcReport): Output =>
  table(
    ["SHORT_OF_ROOM", "ARTIFACT_ID", "KIND", "SIZE", "WHY"],
    evictions.map((eviction) => [
      eviction.node_id,
      eviction.artifact_id,
      eviction.kind,
      formatBytes(eviction.bytes),
      eviction.why,
    ]),
  );

function artifactsText(report: GcReport): Output {
  const items = table(
    ["ARTIFACT_ID", "STATUS", "STEP", "DUE_AT", "NODES", "WHY"],
    report.items.map((artifact) => [
      artifact.artifact_id,
      artifact.status,
      artifact.step,
      artifact.due_at,
      artifact.nodes.map(({ node_id }) => node_id).join(",") || "-",
      artifact.error === undefined ? artifact.why : `${artifact.why}; failed: ${artifact.error}`,
    ]),
  );
  const nodes = table(
    ["NODE_ID", "ARTIFACTS", "SIZE"],
    report.nodes.map((node) => [node.node_id, String(node.artifacts), formatBytes(node.bytes)]),
  );
  return sections(items, nodes);
}

const artifactText = (explained: ArtifactWhy): Output =>
  sections(
    lines([
      ["artifact_id", explained.artifact_id],
      ["status", explained.status],
      ["why", explained.why],
      ["unreferenced_at", explained.unreferenced_at ?? ""],
      ["kept_until", explained.kept_until],
    ]),
    table(
      ["KIND", "ID", "STATUS", "WHY"],
      explained.references.map(({ kind, id, status, why }) => [kind, id, status, why]),
    ),
    table(
      ["NODE_ID", "HOLDS", "SIZE", "REMOVING", "REPLICAS", "RUNTIME_REFS", "SANDBOXES"],
      explained.nodes.map((node) => [
        node.is_member ? node.node_id : `${node.node_id} (removed)`,
        node.holding,
        formatBytes(node.size_bytes),
        node.is_removing ? "yes" : "no",
        node.replicas.join(",") || "-",
        String(node.runtime_ref_count),
        node.sandboxes.join(",") || "-",
      ]),
    ),
  );

const describeExplainedStatus = ({ status, nodes }: TemplateWhy): string =>
  describeStatus({
    status,
    replicas: nodes.map(({ phase, compat_status }) => ({ status: phase, compat_status })),
  });

const templateText = (template: TemplateWhy): Output =>
  sections(
    lines([
      ["template_id", template.template_id],
      ["kind", template.kind],
      ["status", describeExplainedStatus(template)],
      ["last_error", template.last_error],
      ["artifact", `${template.artifact_id} ${template.artifact_status}`.trim()],
      ["unanswered", template.unanswered.map(({ node_id }) => node_id).join(", ")],
    ]),
    table(
      ["USED_BY", "ID", "NODE_ID"],
      template.references.map(({ kind, id, node_id }) => [kind, id, node_id || "-"]),
    ),
    table(
      ["NODE_ID", "READY", "PHASE", "DRIVER", "COMPAT", "STORAGE", "WHY_NOT"],
      template.nodes.map((node) => [
        node.node_id,
        node.ready ? "yes" : "no",
        node.phase || "-",
        node.driver,
        node.compat_status,
        node.storage_mode,
        node.why || "-",
      ]),
    ),
  );
