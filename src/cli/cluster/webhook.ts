/** `webhook`: URLs that receive events about templates, snapshots and sandboxes. */
import { InvalidArgumentError, type Command } from "commander";
import { AppError, parseBearerToken, webhookState } from "../../domain/core.ts";
import type { CreatedWebhook, WebhookInfo, WebhookList } from "../../domain/index.ts";
import { readTextFile } from "../../system/text-file.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { json, lines, table, sections } from "../kit/table.ts";
import type { Client } from "../../client/api/client.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags {
  readonly json?: boolean;
  readonly url?: string;
  readonly event?: string[];
  readonly secretFile?: string;
  readonly attempts?: number;
}

const NAME = ["<name>", "its name, as `webhook list` shows it"] as const;

function wholeNumber(text: string): number {
  if (/^\d{1,9}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("must be a whole number.");
}

const withSettings = (command: Command): Command =>
  withJson(command)
    .option(
      "--event <type>",
      "event such as template.ready, or group such as 'sandbox.*'; repeat for more",
      collect,
    )
    .option("--secret-file <file>", "file with the secret that signs events: whsec_ and base64")
    .option("--attempts <count>", "attempts until an event is dropped", wholeNumber);

async function readSettings({ url, event, secretFile, attempts }: Flags) {
  const events = event?.flatMap((text) => text.split(",").map((type) => type.trim()));
  if (secretFile === undefined) return { url, events, attempts };
  const text = await readTextFile(secretFile, "the secret file");
  const secret = parseBearerToken(text, `the secret file ${secretFile}`, "invalid_request");
  return { url, events, attempts, secret };
}

const summary = ({ name, events, origin }: CreatedWebhook): string =>
  `${name} sends ${events.includes("*") ? "all events" : events.join(", ")} to ${origin}\n`;

function warnUnreachable(io: CliIo, { unanswered }: Pick<WebhookList, "unanswered">): void {
  for (const { node_id, reason } of unanswered) {
    io.err(`warning: ${node_id} is not counted: ${reason}\n`);
  }
}

const listText = ({ items }: WebhookList): Output =>
  table(
    ["NAME", "ORIGIN", "EVENTS", "STATE", "PENDING", "DROPPED", "LAST_DELIVERED_AT", "ERROR"],
    items.map((webhook) => [
      ...[webhook.name, webhook.origin, webhook.events.join(","), webhookState(webhook)],
      ...[String(webhook.pending), String(webhook.dropped), webhook.last_delivered_at ?? ""],
      webhookState(webhook) === "OK" ? "" : (webhook.failures[0]?.error ?? ""),
    ]),
  );

function infoText(info: WebhookInfo): Output {
  const { failures, unanswered: _silent, ...fields } = info;
  const head = lines(Object.entries({ ...fields, state: webhookState(info) }));
  if (failures.length === 0) return head;
  const rows = failures.map((failure) => [
    ...[failure.at, failure.type, failure.subject, failure.node_id, String(failure.attempts)],
    ...[failure.next_attempt_at ?? "DROPPED", failure.error],
  ]);
  const columns = ["FAILED_AT", "EVENT", "SUBJECT", "NODE", "ATTEMPTS", "NEXT_ATTEMPT", "ERROR"];
  return sections(head, table(columns, rows));
}

export function registerWebhook(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("webhook")
    .description("send events of templates, snapshots and sandboxes to other programs");
  const call: Client["call"] = (route, ...request) =>
    context.withClient(group, (client) => client.call(route, ...request));
  withSettings(group.command("create"))
    .description("create a webhook, by default for all events; a new secret is shown only once")
    .argument("<name>", "name in lists, metrics and the audit trail")
    .argument("<url>", "address that receives the events")
    .action(async (name: string, url: string, flags: Flags) => {
      const body = { ...(await readSettings(flags)), name, url };
      const made = await call("POST /v1/webhooks", { body });
      if (flags.json === true) return io.out(json(made));
      // Only the secret goes to standard output, so that it can be piped.
      io.err([summary(made), `try it: templatecenter webhook test ${name}\n`]);
      if (made.secret !== undefined) io.out(`${made.secret}\n`);
    });
  withJson(group.command("list").alias("ls"))
    .description("list webhooks with their pending events")
    .action(async (flags: Flags) => {
      const list = await call("GET /v1/webhooks");
      io.out(flags.json === true ? json(list) : listText(list));
      warnUnreachable(io, list);
    });
  withJson(group.command("info"))
    .description("show a webhook and its latest failures")
    .argument(...NAME)
    .action(async (name: string, flags: Flags) => {
      const info = await call("GET /v1/webhooks/{name}", { params: { name } });
      io.out(flags.json === true ? json(info) : infoText(info));
      warnUnreachable(io, info);
    });
  withSettings(group.command("update"))
    .description("change a webhook; its pending events stay")
    .argument(...NAME)
    .option("--url <url>", "address that receives the events")
    .action(async (name: string, flags: Flags) => {
      const body = await readSettings(flags);
      if (Object.values(body).every((value) => value === undefined)) {
        const text = "nothing to change: give --url, --event, --secret-file or --attempts";
        throw new AppError("invalid_request", text);
      }
      const changed = await call("PUT /v1/webhooks/{name}", { params: { name }, body });
      io.out(flags.json === true ? json(changed) : summary(changed));
    });
  withJson(group.command("test"))
    .description("send a test event from this node; exits with 1 unless it is delivered")
    .argument(...NAME)
    .action(async (name: string, flags: Flags) => {
      const sent = await call("POST /v1/webhooks/{name}/test", { params: { name } });
      if (flags.json === true) io.out(json(sent));
      else if (sent.delivered) io.out(`${sent.event_id} was delivered in ${sent.duration_ms} ms\n`);
      else io.err(`error: the test event was not delivered: ${sent.error ?? ""}\n`);
      if (!sent.delivered) throw new ExitCode(1);
    });
  group
    .command("retry")
    .description("retry the pending events now, without their backoff")
    .argument(...NAME)
    .action(async (name: string) => {
      await call("POST /v1/webhooks/{name}/retry", { params: { name } });
      io.out(`the events that wait for ${name} are tried now\n`);
    });
  group
    .command("delete")
    .alias("rm")
    .description("delete a webhook and its pending events")
    .argument(...NAME)
    .action(async (name: string) => {
      await call("DELETE /v1/webhooks/{name}", { params: { name } });
      io.out(`${name} is deleted\n`);
    });
}
