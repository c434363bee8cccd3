/** `audit`: the trail of who did what, from where and at which node. */
import { InvalidArgumentError, type Command } from "commander";
import type { AuditEntry, AuditPage, AuditReport } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

const FOLLOW_MS = 1_000;
const PAGE = 500;

interface AuditFlags {
  readonly json?: boolean;
  readonly since?: string;
  readonly until?: string;
  readonly actor?: string;
  readonly action?: string;
  readonly subject?: string;
  readonly result?: string;
  readonly node?: string;
  readonly limit: number;
  readonly follow?: boolean;
}

function atLeastOne(text: string): number {
  if (/^[1-9]\d{0,6}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("must be a whole number from 1.");
}

const formatValue = (value: unknown): string =>
  typeof value === "string" || typeof value === "number" ? String(value) : "";

function cells({ at, node_id, actor, action, subject, result, details = {} }: AuditEntry) {
  const { from, via, name, object, repeated } = details;
  const where =
    formatValue(via) === "" ? formatValue(from) : `${formatValue(from)} via ${formatValue(via)}`;
  const times = formatValue(repeated) === "" ? "" : ` (${formatValue(repeated)} more times)`;
  const typed = formatValue(name) === "" ? "" : `(${formatValue(name)})`;
  const what = [subject, typed, formatValue(object)].filter((part) => part !== "").join(" ");
  return [at, node_id, actor, where, action, what, result + times];
}

const HEAD = ["AT", "NODE", "ACTOR", "FROM", "ACTION", "SUBJECT", "RESULT"];

/** Reads the newest matching rows, which may take several requests, and returns them in order. */
async function lastRows(
  client: Client,
  query: Readonly<Record<string, string | undefined>>,
  limit: number,
): Promise<AuditPage> {
  const items: AuditEntry[] = [];
  const silent = new Map<string, string>();
  let readTo: string | undefined;
  let next: string | undefined;
  do {
    const call = { ...query, limit: Math.min(PAGE, limit - items.length), next_token: next };
    const page = await client.call("GET /v1/audit", { query: call });
    items.push(...page.items);
    readTo ??= page.read_to;
    next = page.next_token;
    for (const { node_id, reason } of page.unanswered) silent.set(node_id, reason);
  } while (next !== undefined && items.length < limit);
  const unanswered = [...silent].map(([node_id, reason]) => ({ node_id, reason }));
  const more = next === undefined ? {} : { next_token: next };
  return { items: items.reverse(), ...more, read_to: readTo, unanswered };
}

async function follow(
  io: CliIo,
  client: Client,
  query: Readonly<Record<string, string | undefined>>,
  { from, asJson }: { from: string; asJson: boolean },
): Promise<void> {
  const signal = io.interrupted;
  for (let after = from; !signal.aborted;) {
    const page = await client.call("GET /v1/audit", {
      query: { ...query, after, limit: PAGE },
      signal,
    });
    after = page.read_to;
    for (const entry of page.items) {
      const line = asJson ? JSON.stringify(entry) : cells(entry).join("  ");
      io.out(`${line}\n`);
    }
    if (page.items.length === 0) await io.clock.sleep(FOLLOW_MS, { signal });
  }
}

export function registerAudit(program: Command, context: CliContext): void {
  const { io } = context;
  const group = withJson(program.command("audit"))
    .description("show who did what, from where and at which node")
    .option("--since <time>", "an age such as 2h or 7d, or a date")
    .option("--until <time>", "an age or a date, as for --since")
    .option("--actor <text>", "only callers whose name contains this, such as token:ci")
    .option("--action <text>", "only actions that contain this, such as DELETE")
    .option("--subject <text>", "only changes of what contains this, such as an id or a name")
    .option("--result <text>", "only these results: ok, or an error code")
    .option("--node <node>", "only this node's rows")
    .option("--limit <count>", "newest rows to show", atLeastOne, 100)
    .option("-f, --follow", "keep printing new rows");
  group.action(async (flags: AuditFlags, command: Command) =>
    context.withClient(command, async (client) => {
      const { json: asJson = false, limit, follow: isFollowed = false, ...given } = flags;
      const { since, until, actor, action, subject, result, node } = given;
      const query = { since, until, actor, action, subject, result, node };
      const page = await lastRows(client, query, limit);
      for (const { node_id, reason } of page.unanswered) {
        io.err(`warning: the rows of ${node_id} are missing: ${reason}\n`);
      }
      if (!isFollowed) return io.out(asJson ? json(page) : table(HEAD, page.items.map(cells)));
      if (asJson) for (const entry of page.items) io.out(`${JSON.stringify(entry)}\n`);
      else io.out(table(HEAD, page.items.map(cells)));
      const rest = { actor, action, subject, result, node };
      await follow(io, client, rest, { from: page.read_to, asJson }).catch((error: unknown) => {
        if (!io.interrupted.aborted) throw error;
      });
    }),
  );
  withJson(group.command("verify"))
    .description("check the trails for changed and missing rows; exit code 1 if there are any")
    .option("--node <node>", "only this node's trail")
    .action(async (_flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        // Both commands have these options, so accept them before or after `verify`.
        const { node, json: asJson } = command.optsWithGlobals<{ node?: string; json?: boolean }>();
        const report = await client.call("GET /v1/audit/verification", {
          query: { node },
          silenceMs: 0,
        });
        if (asJson === true) io.out(json(report));
        else io.out(reportText(report));
        if (!report.intact) throw new ExitCode(1);
      }),
    );
}

function reportText({ nodes, unanswered }: AuditReport): Output {
  const rows = nodes.map((node) => [
    node.node_id,
    node.intact ? "INTACT" : "BROKEN",
    node.intact
      ? formatValue(node.rows)
      : `row ${formatValue(node.sequence)}: ${formatValue(node.reason)}`,
    formatValue(node.unchained),
    formatValue(node.witnessed),
  ]);
  const silent = unanswered.map(({ node_id, reason }) => [node_id, "UNKNOWN", reason, "", ""]);
  return table(["NODE", "TRAIL", "ROWS", "UNCHAINED", "NOTED_BY_OTHERS"], [...rows, ...silent]);
}
