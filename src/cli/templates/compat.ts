import type { Command } from "commander";
import type {
  CompatPreview,
  ResnapshotView,
  TemplateCompatMatrix,
  TemplateCompatRow,
} from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { json, lines, table, sections } from "../kit/table.ts";
import type { QueryOf } from "../../client/api/route-types.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter compat matrix --status STALE
  templatecenter compat preview --guest-image 1.1.0 --kernel 6.12.9
  templatecenter compat rescan --all
`;

/** `compat`: matrix, preview, rescan, adopt, resnapshot. */
export function registerCompat(program: Command, context: CliContext): void {
  const group = program
    .command("compat")
    .description("check whether replicas fit the guest versions that their nodes boot now")
    .addHelpText("before", EXAMPLES);
  registerMatrix(group, context);
  registerPreview(group, context);
  registerRescan(group, context);
  registerAdopt(group, context);
  registerResnapshot(group, context);
}

/** Fetches all pages and joins them into one matrix. */
async function wholeMatrix(
  client: Client,
  filter: QueryOf<"GET /v1/compat">,
): Promise<TemplateCompatMatrix> {
  const templates: TemplateCompatRow[] = [];
  let next_token: string | undefined;
  for (;;) {
    const query = { ...filter, next_token };
    const page = await client.call("GET /v1/compat", { query });
    templates.push(...page.templates);
    next_token = page.next_token;
    if (next_token === undefined) return { summary: page.summary, templates };
  }
}

function registerMatrix(group: Command, context: CliContext): void {
  interface Flags {
    json?: boolean;
    status?: string;
    summary?: boolean;
    template?: string;
  }
  withJson(group.command("matrix"))
    .description("show each template on each node: OK, STALE, UNKNOWN or MISSING")
    .option("--status <status>", "only templates with this overall status")
    .option("--template <id>", "only this template")
    .option("--summary", "only the totals")
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const matrix = await wholeMatrix(client, {
          // The daemon checks the value.
          status: flags.status?.toUpperCase() as QueryOf<"GET /v1/compat">["status"],
          template_id: flags.template,
        });
        const { summary } = matrix;
        if (flags.json === true) {
          return context.io.out(json(flags.summary === true ? { summary } : matrix));
        }
        const sums = lines(Object.entries(summary));
        context.io.out(flags.summary === true ? sums : [matrixText(matrix), sums]);
      }),
    );
}

function matrixText({ templates }: TemplateCompatMatrix): Output {
  if (templates.length === 0) return "";
  const ids = [...new Set(templates.flatMap((row) => row.nodes.map((node) => node.node_id)))];
  const nodes = ids.sort();
  const rows = templates.map((row) => {
    const cells = new Map(row.nodes.map((node) => [node.node_id, node.compat_status]));
    const statuses = nodes.map((id) => cells.get(id) ?? "");
    return [row.template_id, row.display_name, row.overall, ...statuses];
  });
  const why = templates.flatMap((row) =>
    row.nodes.flatMap((node) =>
      node.deltas
        .filter((delta) => delta.is_stale)
        .map(({ component, bound, current }) => [
          row.template_id,
          node.node_id,
          component,
          bound,
          current,
        ]),
    ),
  );
  const stale =
    why.length === 0 ? "" : [table(["STALE", "NODE_ID", "OF", "BOUND", "NOW"], why), "\n"];
  return sections(table(["TEMPLATE_ID", "NAME", "OVERALL", ...nodes], rows), stale);
}

interface PreviewFlags {
  json?: boolean;
  guestImage?: string;
  agent?: string;
  kernel?: string;
  set: string[];
}

function registerPreview(group: Command, context: CliContext): void {
  withJson(group.command("preview"))
    .description("show which templates an upgrade of every node would make stale")
    .option("--guest-image <version>", "guest image version after the upgrade")
    .option("--agent <version>", "agent version after the upgrade")
    .option("--kernel <version>", "kernel version after the upgrade")
    .option(
      "--set <name=version>",
      "another version that the driver reports, such as qemu_version",
      collect,
      [],
    )
    .action(async (flags: PreviewFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { guestImage: guest_image, agent, kernel, set } = flags;
        const extra = set.length === 0 ? undefined : set.join(",");
        const query = { guest_image, agent, kernel, extra };
        const preview = await client.call("GET /v1/compat/preview", { query });
        context.io.out(flags.json === true ? json(preview) : previewText(preview));
      }),
    );
}

function previewText({ summary, templates, notes }: CompatPreview): Output {
  const rows = templates.map((template) => [
    template.template_id,
    template.display_name,
    template.is_unusable ? "no" : "yes",
    template.nodes.join(","),
  ]);
  const broken =
    rows.length === 0
      ? "nothing would become stale\n"
      : table(["TEMPLATE_ID", "NAME", "STARTS_ELSEWHERE", "STALE_ON"], rows);
  return sections(broken, [
    lines(Object.entries(summary)),
    lines(notes.map((text) => ["note", text])),
  ]);
}

function registerRescan(group: Command, context: CliContext): void {
  withJson(group.command("rescan"))
    .description("check the replicas of nodes again")
    .argument("[node...]", "node ids")
    .option("--all", "every healthy node")
    .action(async (ids: string[], flags: { json?: boolean; all?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const body = { node_ids: ids, all_nodes: flags.all === true };
        const scan = await client.call("POST /v1/compat/rescan", { body });
        const rows = scan.nodes.map((node) => [
          node.node_id,
          node.healthy ? "yes" : "no",
          ...[node.scanned, node.changed, node.stale, node.unknown].map(String),
        ]);
        const head = ["NODE_ID", "HEALTHY", "SCANNED", "CHANGED", "STALE", "UNKNOWN"];
        context.io.out(flags.json === true ? json(scan) : table(head, rows));
      }),
    );
}

function registerAdopt(group: Command, context: CliContext): void {
  withJson(group.command("adopt"))
    .description("record the current versions for a template's replicas whose versions are unknown")
    .argument("<template>", "id or name")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const adopted = await client.call("POST /v1/templates/{id}/compat/adopt", {
          params: { id },
        });
        const { template_id, updated, nodes } = adopted;
        const where = nodes.length === 0 ? "" : ` on ${nodes.join(", ")}`;
        const said = `${template_id}: ${updated === 1 ? "1 replica now has" : `${updated} replicas now have`} a baseline${where}\n`;
        context.io.out(flags.json === true ? json(adopted) : said);
      }),
    );
}

function registerResnapshot(group: Command, context: CliContext): void {
  withJson(group.command("resnapshot"))
    .description("show the progress of the automatic re-creation of stale replicas")
    .option("--resume", "continue after a failure")
    .action(async (flags: { json?: boolean; resume?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const view = await (flags.resume === true
          ? client.call("POST /v1/compat/resnapshot/resume")
          : client.call("GET /v1/compat/resnapshot"));
        context.io.out(flags.json === true ? json(view) : resnapshotText(view));
      }),
    );
}

function resnapshotText({ current, failure, next, ...view }: ResnapshotView): Output {
  const turn = current ?? failure ?? next;
  return lines([
    ["state", view.state],
    ["template_id", turn?.template_id],
    ["node_id", turn?.node_id],
    ["job_id", current?.job_id ?? failure?.job_id],
    ["not_before", next?.not_before],
    ["error", failure?.error],
    ["pending", view.pending],
    ["done", view.done],
    ["failed", view.failed],
  ]);
}
