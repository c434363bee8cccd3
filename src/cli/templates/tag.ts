/**
 * `tag`: names that move from template to template. Also `tpl rename | label | protect | share`.
 */
import { InvalidArgumentError, type Command } from "commander";
import type { TagRecord, TemplateInfo } from "../../domain/index.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { ownerLines } from "../kit/owner-text.ts";
import { json, lines, table, sections } from "../kit/table.ts";
import { newKey } from "../kit/template-args.ts";
import { registerDurable, registerSleepAfter } from "./sandbox-defaults.ts";
import { listAll } from "../../client/api/pages.ts";
import type { Client } from "../../client/api/client.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface MoveFlags {
  readonly json?: boolean;
  readonly from?: string;
  readonly new?: boolean;
}

const tagText = (tag: TagRecord): Output => {
  const head = lines([
    ["name", tag.name],
    ["template_id", tag.template_id],
    ["updated_at", tag.updated_at],
  ]);
  const rows = tag.history
    .toReversed()
    .map((step) => [
      step.template_id,
      step.at,
      step.actor,
      step.rollback === true ? "rollback" : "promote",
    ]);
  return sections(head, table(["TEMPLATE_ID", "AT", "BY", "HOW"], rows));
};

/** Adds the `tag` commands. @see registerTemplateEdits for the edits of a template itself */
export function registerTag(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("tag")
    .description("names that point to a template and can be moved to another");
  withJson(group.command("list").alias("ls"))
    .description("list tags")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const items = await listAll(client, "GET /v1/tags");
        const rows = items.map((tag) => [tag.name, tag.template_id, tag.updated_at]);
        const head = ["NAME", "TEMPLATE_ID", "UPDATED_AT"];
        io.out(flags.json === true ? json({ items }) : table(head, rows));
      }),
    );
  const print = (tag: TagRecord, flags: { json?: boolean }) =>
    io.out(flags.json === true ? json(tag) : tagText(tag));
  withJson(group.command("info").alias("history").argument("<tag>", "its name"))
    .description("show the template that a tag points to, and the earlier ones")
    .action(async (name: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) =>
        print(await client.call("GET /v1/tags/{name}", { params: { name } }), flags),
      ),
    );
  withJson(
    group.command("promote").argument("<tag>", "its name").argument("<template>", "id or name"),
  )
    .description("create a tag, or move it to another template")
    .option("--from <template>", "only if the tag points to this template now")
    .option("--new", "only if the tag does not exist")
    .action(async (name: string, template_id: string, flags: MoveFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const expected = flags.new === true ? null : flags.from;
        const body = {
          template_id,
          ...(expected === undefined ? {} : { expected_template_id: expected }),
        };
        print(await client.call("PUT /v1/tags/{name}", { params: { name }, body }), flags);
      }),
    );
  withJson(group.command("rollback").argument("<tag>", "its name"))
    .description("return a tag to its previous template; each further rollback goes further back")
    .option("--from <template>", "only if the tag points to this template now")
    .action(async (name: string, flags: MoveFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = flags.from === undefined ? {} : { expected_template_id: flags.from };
        const request = { params: { name }, body, headers: { "idempotency-key": newKey() } };
        print(await client.call("POST /v1/tags/{name}/rollback", request), flags);
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("delete a tag; its template stays")
    .argument("<tag>", "its name")
    .action(async (name: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        await client.call("DELETE /v1/tags/{name}", { params: { name } });
        io.out(`tag deleted: ${name}\n`);
      }),
    );
}

function label(text: string, all: string[] | undefined): string[] {
  if (!/^[^=]+(=|-$)/.test(text)) {
    throw new InvalidArgumentError("must be written as KEY=VALUE, or KEY- to remove the label.");
  }
  return collect(text, all);
}

const parseLabel = (text: string): [string, string | null] => {
  const at = text.indexOf("=");
  return at < 0 ? [text.slice(0, -1), null] : [text.slice(0, at), text.slice(at + 1)];
};

export function registerTemplateEdits(group: Command, context: CliContext): void {
  const { io } = context;
  const edit = (
    command: Command,
    asJson: boolean | undefined,
    send: (client: Client) => Promise<TemplateInfo>,
  ) =>
    context.withClient(command, async (client) => {
      const template = await send(client);
      const labels = Object.entries(template.labels).map(([key, value]) => `${key}=${value}`);
      const text = lines([
        ["template_id", template.template_id],
        ["name", template.display_name],
        ["labels", labels.join(", ")],
        ["protected", template.protected ? "yes" : ""],
        ...ownerLines(template),
      ]);
      io.out(asJson === true ? json(template) : text);
    });
  withJson(group.command("rename").argument("<template>", "id or name"))
    .description("rename a template; without a name, remove its name")
    .argument("[name]", "the new name")
    .action((id: string, name: string | undefined, flags: { json?: boolean }, command: Command) =>
      edit(command, flags.json, (client) =>
        client.call("PUT /v1/templates/{id}/alias", {
          params: { id },
          body: { alias: name ?? "" },
        }),
      ),
    );
  withJson(group.command("label").argument("<template>", "id or name"))
    .description("set labels of a template")
    .argument("<labels...>", "KEY=VALUE, or KEY- to remove the label", label)
    .option("--replace", "remove all other labels")
    .action(
      (
        id: string,
        labels: string[],
        flags: { json?: boolean; replace?: boolean },
        command: Command,
      ) => {
        const body = {
          labels: Object.fromEntries(labels.map(parseLabel)),
          ...(flags.replace === true ? { replace: true } : {}),
        };
        return edit(command, flags.json, (client) =>
          client.call("PUT /v1/templates/{id}/labels", { params: { id }, body }),
        );
      },
    );
  registerProtect(group, context, "template");
  registerSleepAfter(group, context);
  registerDurable(group, context);
  for (const [name, shared, description] of [
    ["share", true, "let all projects run a template or image, and build on it"],
    ["unshare", false, "make a template or image private to its owner again"],
  ] as const) {
    withJson(group.command(name).argument("<template>", "id or name, or the name of an image"))
      .description(description)
      .action((id: string, flags: { json?: boolean }, command: Command) =>
        edit(command, flags.json, (client) =>
          client.call("PUT /v1/templates/{id}/sharing", { params: { id }, body: { shared } }),
        ),
      );
  }
}

/** Adds `protect` and `unprotect` for templates or snapshots. */
export function registerProtect(
  group: Command,
  context: CliContext,
  what: "template" | "snapshot",
): void {
  for (const [name, isProtected, description] of [
    ["protect", true, `protect a ${what} from deletion, even with --force`],
    ["unprotect", false, `allow a ${what} to be deleted again`],
  ] as const) {
    withJson(group.command(name).argument(`<${what}>`, "id or name"))
      .description(description)
      .action(async (id: string, flags: { json?: boolean }, command: Command) =>
        context.withClient(command, async (client) => {
          const body = { protected: isProtected };
          const object = await client.call(`PUT /v1/${what}s/{id}/protection`, {
            params: { id },
            body,
          });
          const state = isProtected ? "protected" : "no longer protected";
          context.io.out(flags.json === true ? json(object) : `${what} ${id} is ${state}\n`);
        }),
      );
  }
}
