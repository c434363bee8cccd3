/** Commands of `cubemastercli` that show templates, rename and delete them. */
import type { Command } from "commander";
import { AppError, isAppError } from "../../domain/core.ts";
import type {
  RenderedRequest,
  ReplicaStatus,
  SandboxRequest,
  TemplateInfo,
} from "../../domain/index.ts";
import { listAll } from "../../client/api/pages.ts";
import {
  envelope,
  networkText,
  renderResponse,
  templateResponse,
  templateSummary,
  timeText,
  type TemplateDetail,
} from "./responses.ts";
import type { Detail, OldOutput } from "./output.ts";
import { readOldRequest } from "./request-file.ts";
import { command, required, type CubeShell } from "./shell.ts";

const FINGERPRINT_CHARS = 16;
const TEMPLATE_ID = "cube.master.appsnapshot.template.id";

export const writeReplicas = (output: OldOutput, replicas: readonly ReplicaStatus[]): void =>
  output.table(
    ["NODE_ID", "NODE_IP", "STATUS", "PHASE", "SPEC", "ERROR"],
    replicas.map((replica) => [
      ...[replica.node_id, replica.node_ip, replica.status, replica.phase],
      ...[replica.spec ?? "", replica.error_message ?? ""],
    ]),
  );

function caText(template: TemplateInfo): string {
  const fingerprint = template.cube_egress_ca_fingerprint.slice(0, FINGERPRINT_CHARS) || "(none)";
  const written = template.cube_egress_ca_targets_written;
  return `baked=${template.cube_egress_ca_baked} fingerprint=${fingerprint} targets_written=${written}`;
}

export function writeTemplate(output: OldOutput, template: TemplateDetail): void {
  const known = (name: string, value: string): Detail[] => (value === "" ? [] : [[name, value]]);
  output.heading([
    ["template_id", template.template_id],
    ...known("alias", template.display_name),
    ["instance_type", template.instance_type],
    ["version", template.version],
    ["status", template.status],
    ...known("created_at", timeText(template.created_at)),
    ...known("image_info", template.image_info),
    ...known("last_error", template.last_error),
    ...known("job_id", template.job_id),
    ["cube_egress_ca", caText(template)],
    ...(template.create_request === undefined
      ? []
      : [
          [
            "cube_network_config",
            networkText(template.create_request.cube_network_config),
          ] as const,
        ]),
  ]);
  writeReplicas(output, template.replicas);
}

interface ListFlags {
  readonly json?: boolean;
  readonly output?: string;
}

function registerList(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "list", "list templates")
    .alias("ls")
    .option("-o, --output <format>", "wide: more columns")
    .action(async (flags: ListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const items = await listAll(client, "GET /v1/templates", { query: { kind: "template" } });
        if (flags.json === true) return output.json(envelope({ data: items.map(templateSummary) }));
        const isWide = flags.output?.trim().toLowerCase() === "wide";
        const more = isWide ? ["VERSION", "JOB_ID", "LAST_ERROR"] : [];
        output.table(
          ["TEMPLATE_ID", "NAME", "STATUS", ...more, "CREATED_AT", "IMAGE_INFO"],
          items.map((item) => [
            ...[item.template_id, item.display_name || "-", item.status],
            ...(isWide ? [item.version, item.job_id || "-", item.last_error] : []),
            ...[timeText(item.created_at), item.image_info],
          ]),
        );
      }),
    );
}

interface InfoFlags {
  readonly json?: boolean;
  readonly templateId?: string;
  readonly includeRequest?: boolean;
}

function registerInfo(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "info", "show a template with its replicas")
    .argument("[template]", "id or name")
    .option("--template-id <id>", "the template, as a flag")
    .option("--include-request", "also show the stored create request")
    .action(async (id: string | undefined, flags: InfoFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { include_request: flags.includeRequest };
        const found = await client.call("GET /v1/templates/{id}", {
          params: { id: required(flags.templateId ?? id, "template-id") },
          query,
        });
        if (flags.json === true) output.json(envelope(templateResponse(found)));
        else writeTemplate(output, found);
      }),
    );
}

interface DeleteFlags {
  readonly templateId?: string;
  readonly force?: boolean;
}

function registerDelete(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  group
    .command("delete")
    .description("delete templates; if one cannot be deleted, the others still are")
    .argument("[templates...]", "ids or names")
    .option("--template-id <id>", "a template, as a flag")
    .option("--force", "also give up its tags, and cancel its jobs")
    .action(async (ids: string[], flags: DeleteFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const all = flags.templateId === undefined ? ids : [flags.templateId];
        required(all[0], "template-id");
        const failed: string[] = [];
        for (const id of all) {
          const query = { force: flags.force };
          try {
            await client.call("DELETE /v1/templates/{id}", { params: { id }, query });
            output.line(`template deleted: ${id}`);
          } catch (error) {
            if (!isAppError(error) || error.code === "daemon_unreachable") throw error;
            if (all.length === 1) throw error;
            failed.push(`${id}: ${error.message}`);
          }
        }
        if (failed.length > 0) throw new AppError("internal", failed.join("; "));
      }),
    );
}

interface RenderFlags {
  readonly json?: boolean;
  readonly templateId?: string;
  readonly file?: string;
}

const counts = ({ containers = [], volumes = [], network_type: network = "" }: SandboxRequest) =>
  `containers=${containers.length} volumes=${volumes.length} network=${network}`;

function renderDetails(request: RenderedRequest, templateId: string): readonly Detail[] {
  const { api_request: api, merged_request: merged, host_request: host } = request;
  const { runtime_handler: runtime = "", namespace = "", volumes = [] } = merged;
  const ports = host.exposed_ports.length;
  return [
    ["api_request", `template=${templateId} ${counts(api)}`],
    ["api_request_cube_network_config", networkText(api.cube_network_config)],
    ["merged_request", `${counts(merged)} runtime=${runtime} namespace=${namespace}`],
    ["merged_request_cube_network_config", networkText(merged.cube_network_config)],
    ["cubelet_request", `containers=1 volumes=${volumes.length} exposed_ports=${ports}`],
    ["cubelet_request_cube_network_config", networkText(merged.cube_network_config)],
  ];
}

function registerRender(group: Command, shell: CubeShell): void {
  const { context, output } = shell;
  command(shell, group, "render", "show the request that would start a sandbox")
    .argument("[file]", "sandbox create request as JSON")
    .option("-f, --file <file>", "the request, as a flag")
    .option("--template-id <id>", "the template; takes precedence over the request's")
    .action(async (given: string | undefined, flags: RenderFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const file = flags.file ?? given;
        const body = file === undefined ? {} : await readOldRequest(context.io, file);
        const { annotations } = body as SandboxRequest;
        const id = required(flags.templateId ?? annotations?.[TEMPLATE_ID], "template-id");
        const found = await client.call("POST /v1/templates/{id}/render", { params: { id }, body });
        const response = envelope(renderResponse(found));
        if (flags.json === true) output.json(response);
        else output.details([["request_id", response.requestID], ...renderDetails(found, id)]);
      }),
    );
}

interface AliasFlags {
  readonly json?: boolean;
  readonly templateId?: string;
  readonly alias?: string;
  readonly clear?: boolean;
}

export function registerSetAlias(group: Command, shell: CubeShell): Command {
  const { context, output } = shell;
  return command(shell, group, "set-alias", "change or remove a template's name")
    .argument("[template]", "id or name")
    .option("--template-id <id>", "the template, as a flag")
    .option("--alias <name>", "the new name; a blank one removes it")
    .option("--clear", "remove the name")
    .action(async (id: string | undefined, flags: AliasFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const alias = flags.clear === true ? "" : flags.alias;
        if (alias === undefined) {
          throw new AppError("invalid_request", "--alias NAME or --clear is required");
        }
        const body = { alias };
        const found = await client.call("PUT /v1/templates/{id}/alias", {
          params: { id: required(flags.templateId ?? id, "template-id") },
          body,
        });
        if (flags.json === true) output.json(envelope(templateResponse(found)));
        else writeTemplate(output, found);
      }),
    );
}

export function registerTemplates(group: Command, shell: CubeShell): void {
  registerList(group, shell);
  registerInfo(group, shell);
  registerDelete(group, shell);
  registerSetAlias(group, shell);
  registerRender(group, shell);
}
