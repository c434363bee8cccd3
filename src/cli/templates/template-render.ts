import type { Command } from "commander";
import type { RenderedRequest, SandboxRequest } from "../../domain/index.ts";
import type { CliContext } from "../kit/context.ts";
import { json, lines } from "../kit/table.ts";
import { requireTemplateId, readRequest, withId } from "../kit/template-args.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags {
  json?: boolean;
  file?: string;
  templateId?: string;
}

/** `tpl render`: shows the full request that starts a sandbox of a template. */
export function registerRender(group: Command, context: CliContext): void {
  withId(group.command("render"))
    .description("show the full request that would start a sandbox, without starting one")
    .option("-f, --file <file>", "sandbox create request as JSON; - reads standard input")
    .action(async (id: string | undefined, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const { io } = context;
        const body = flags.file === undefined ? {} : await readRequest(io, flags.file);
        const request = await client.call("POST /v1/templates/{id}/render", {
          params: { id: requireTemplateId(id, flags) },
          body,
        });
        io.out(flags.json === true ? json(request) : renderedText(request));
      }),
    );
}

function renderedText({ api_request, merged_request, host_request }: RenderedRequest): Output {
  const host = [
    `cpu=${host_request.cpu_millis}m`,
    `mem=${host_request.memory_mib}Mi`,
    `ports=${host_request.exposed_ports.join(",") || "-"}`,
    `network=${networkText(host_request)}`,
    `command=${JSON.stringify([...host_request.command, ...host_request.args])}`,
  ];
  return lines([
    ["request_id", merged_request.request_id],
    ["api_request", summary(api_request)],
    ["merged_request", summary(merged_request)],
    ["host_request", host.join(" ")],
    ["warning", host_request.network_warning],
  ]);
}

function networkText(host: RenderedRequest["host_request"]): string {
  if (host.isolated) return "isolated";
  const rules = { allow: host.allow_out ?? [], deny: host.deny_out ?? [] };
  const entries = Object.entries(rules).flatMap(([verb, all]) =>
    all.map((subject) => `${verb}:${subject}`),
  );
  return entries.length === 0 ? (host.guest_network ?? "open") : entries.join(",");
}

const summary = (request: SandboxRequest): string =>
  [
    `template_id=${request.template_id ?? "-"}`,
    `containers=${request.containers?.length ?? 0}`,
    `volumes=${request.volumes?.length ?? 0}`,
    `annotations=${Object.keys(request.annotations ?? {}).length}`,
    `labels=${Object.keys(request.labels ?? {}).length}`,
  ].join(" ");
