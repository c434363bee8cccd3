import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import type { TemplateInfo } from "../../domain/index.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { json, lines } from "../kit/table.ts";
import { newKey } from "../kit/template-args.ts";
import { readOldRequest, withFlags, type RequestFlags } from "../cubemastercli/request-file.ts";
import { withNetwork } from "../cubemastercli/shell.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags extends RequestFlags {
  json?: boolean;
  file?: string;
  name?: string;
}

/** `tpl create`: makes a template from a prepared request, on a root filesystem that exists. */
export function registerCreatePrepared(group: Command, context: CliContext): void {
  withNetwork(withJson(group.command("create")), true)
    .description(
      "make a template from a create request, such as `tpl request` prints, and wait for it",
    )
    .option("-f, --file <file>", "the request as JSON; - reads standard input")
    .option("--name <name>", "name of the template; commands accept it in place of the id")
    .option("--instance-type <type>", "replaces the request's instance type")
    .option("--node <node>", "node that may hold it, by id or address (repeat for more)", collect)
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const { io } = context;
        if (flags.file === undefined) {
          throw new AppError("invalid_request", "a request is required: --file FILE");
        }
        const body = {
          ...withFlags(io, await readOldRequest(io, flags.file), flags),
          ...(flags.name === undefined ? {} : { display_name: flags.name }),
        };
        const headers = { "idempotency-key": newKey() };
        const template = await client.call("POST /v1/templates", { body, headers });
        io.out(flags.json === true ? json(template) : createdText(template));
      }),
    );
}

const createdText = (template: TemplateInfo): Output =>
  lines([
    ["template_id", template.template_id],
    ["name", template.display_name],
    ["status", template.status],
    ["job_id", template.job_id],
    ["nodes", template.replicas.map(({ node_id, status }) => `${node_id} ${status}`).join(", ")],
    ["last_error", template.last_error],
    ["warning", template.warning],
  ]);
