import type { Command } from "commander";
import {
  formatArchitectures,
  AppError,
  formatBytes,
  isAppError,
  isShared,
  describeReplicaState,
  describeStatus,
  durationText,
} from "../../domain/core.ts";
import type { ReplicaStatus, TemplateInfo } from "../../domain/index.ts";
import { registerExport } from "./bundle.ts";
import type { Client } from "../../client/api/client.ts";
import { networkText } from "../cubemastercli/responses.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { warnAboutSmallCpu } from "../kit/shared-flags.ts";
import { followJob, requireReady } from "../../client/api/job-follow.ts";
import { addCreateFlags, createRequest, type CreateFlags } from "../kit/create-options.ts";
import { jobLines, printJobResult } from "../kit/job-result.ts";
import { ownerLines, tableWithProjects } from "../kit/owner-text.ts";
import { durableLines } from "../kit/durable-flags.ts";
import { sleepLines } from "../kit/sleep-time.ts";
import { diskText, json, lines, table, sections } from "../kit/table.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import { seconds } from "../kit/quantities.ts";
import {
  requireTemplateId,
  newKey,
  showJob,
  withId,
  withWait,
  type WaitFlags,
} from "../kit/template-args.ts";
import { listAll } from "../../client/api/pages.ts";
import { registerTemplateEdits } from "./tag.ts";
import { registerBuild } from "./template-build.ts";
import { registerCommit } from "./template-commit.ts";
import { registerCreatePrepared } from "./template-create.ts";
import { registerRedo } from "./template-redo.ts";
import { registerRender } from "./template-render.ts";
import type { ResponseOf } from "../../client/api/route-types.ts";
import { findImageId } from "../../client/api/image-names.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter tpl create-from-image --image docker.io/library/nginx:1.27 --expose-port 80
  templatecenter tpl build . --name web
  templatecenter tpl list -o wide
  templatecenter tpl info web --include-request --json
  templatecenter tpl commit sb-0123456789abcdef01234567 --name web-with-tools
  templatecenter tpl redo web --failed-only
  templatecenter tpl delete tpl-0123456789abcdef01234567
`;

/** `tpl` (also `template`): make, look at and delete templates. */
export function registerTemplate(program: Command, context: CliContext): void {
  const group = program
    .command("tpl")
    .alias("template")
    .description("create, show, change and delete templates")
    .addHelpText("before", EXAMPLES);
  registerCreate(group, context);
  registerBuild(group, context);
  registerCreatePrepared(group, context);
  registerTemplateList(group.command("list").alias("ls"), context);
  registerInfo(group, context);
  registerRender(group, context);
  registerTemplateDelete(group.command("delete").alias("rm"), context);
  registerCommit(group, context);
  registerRedo(group, context);
  registerTemplateEdits(group, context);
  registerExport(group, context, { name: "template", resource: "templates" });
  registerStatus(group, context);
  registerWatch(group, context);
}

type CreateRun = CreateFlags & WaitFlags;

function registerCreate(group: Command, context: CliContext): void {
  const { io } = context;
  withWait(withJson(addCreateFlags(group.command("create-from-image"))))
    .description("create a template from an OCI image")
    .action(async (flags: CreateRun, command: Command) =>
      context.withClient(command, async (client) => {
        warnAboutSmallCpu(io, flags.cpu);
        const body = await createRequest(io, flags);
        if (flags.probePath !== undefined && body.container_overrides?.probe === undefined)
          io.err("warning: --probe-path has no effect without --probe or --expose-port\n");
        const headers = { "idempotency-key": newKey() };
        const job = await client.call("POST /v1/templates/from-image", { body, headers });
        await showJob(context, client, job, flags);
      }),
    );
}

interface TemplateListFlags extends ListFlags {
  output?: string;
  status?: string;
  label?: string;
  text?: string;
  project?: string;
}

/** Makes the command `tpl list` or `images`. */
export function registerTemplateList(list: Command, context: CliContext): void {
  addListFlags(withJson(list), "id, name, reference, status, label, owner")
    .description("list templates, newest first")
    .argument("[reference]", "only templates with this name or image, such as nginx or 'web*'")
    .option("-o, --output <format>", "wide, or json")
    .option("--status <status>", "only templates with this status")
    .option("--label <key[=value]>", "only templates with this label")
    .option("--text <text>", "only templates with this text in their id, name or image")
    .option("--project <name>", "only templates of this project")
    .action(async (reference: string | undefined, flags: TemplateListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { output, json: wantsJson, ...filter } = flags;
        if (output !== undefined && !["wide", "json"].includes(output)) {
          throw new AppError("invalid_request", `--output ${output} is unknown: give wide or json`);
        }
        const items = await listAll(client, "GET /v1/templates", {
          query: {
            status: filter.status,
            label: filter.label,
            text: filter.text,
            project: filter.project,
            kind: "template",
          },
        });
        const asJson = wantsJson === true || output === "json";
        const { printList, templateView } = await import("../lists/views.ts");
        const filters = [
          ...(flags.filter ?? []),
          ...(reference === undefined ? [] : [`reference=${reference}`]),
        ];
        const isWide = output === "wide";
        const io = isWide ? { ...context.io, isOutputTty: false } : context.io;
        const scriptTable = (some: readonly TemplateInfo[]) => templateTable(some, isWide);
        const hasScriptTable = isWide || list.name() === "list";
        const view = templateView(io.isOutputTty);
        printList(
          io,
          view,
          { items },
          { ...flags, filter: filters, json: asJson },
          hasScriptTable ? scriptTable : undefined,
        );
        if (reference === undefined || asJson || (flags.quiet ?? flags.format) !== undefined)
          return;
        // The argument may have been meant as a command, as in `images ls`.
        const { filterItems } = await import("../lists/print.ts");
        if (filterItems(view, items, filters).length === 0)
          io.err("no template matches; list them all: templatecenter images\n");
      }),
    );
}

function templateTable(items: readonly TemplateInfo[], wide: boolean): Output {
  const head = ["TEMPLATE_ID", "NAME", "STATUS", "CREATED_AT", "IMAGE_INFO"];
  const more = wide ? ["FORMAT", "JOB_ID", "LAST_ERROR", "SIZE", "ON_DISK"] : [];
  const showsSharing = items.some(isShared);
  const rows = items.map((template) => [
    template.template_id,
    template.display_name,
    describeStatus(template),
    template.created_at,
    template.image_info,
    ...(wide
      ? [template.version, template.job_id, template.last_error, ...sizeCells(template)]
      : []),
    ...(showsSharing ? [isShared(template) ? "yes" : "no"] : []),
  ]);
  return tableWithProjects([...head, ...more, ...(showsSharing ? ["SHARED"] : [])], rows, items);
}

/** The size that sandboxes see, and what it takes on the disk. */
const sizeCells = (template: TemplateInfo): [string, string] => [
  template.artifact_size_bytes === 0 ? "" : formatBytes(template.artifact_size_bytes),
  diskText(template.artifact_disk_bytes),
];

interface InfoFlags {
  json?: boolean;
  includeRequest?: boolean;
  templateId?: string;
}

function registerInfo(group: Command, context: CliContext): void {
  const { io } = context;
  withId(group.command("info"))
    .description("show one template with its replicas")
    .option("--include-request", "also print the stored create request")
    .action(async (id: string | undefined, flags: InfoFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { include_request: flags.includeRequest };
        const found = await client.call("GET /v1/templates/{id}", {
          params: { id: requireTemplateId(id, flags) },
          query,
        });
        io.out(flags.json === true ? json(found) : templateText(found));
      }),
    );
  withId(group.command("request"))
    .description("print the stored create request, with a fresh request id")
    .action(async (id: string | undefined, flags: InfoFlags, command: Command) =>
      context.withClient(command, async (client) =>
        io.out(
          json(
            await client.call("GET /v1/templates/{id}/request", {
              params: { id: requireTemplateId(id, flags) },
            }),
          ),
        ),
      ),
    );
  withId(group.command("replicas"))
    .description("list a template's replicas by node")
    .action(async (id: string | undefined, flags: InfoFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const response = await client.call("GET /v1/templates/{id}/replicas", {
          params: { id: requireTemplateId(id, flags) },
        });
        const { items } = response;
        io.out(flags.json === true ? json(response) : replicaTable(items));
      }),
    );
}

type TemplateDetail = ResponseOf<"GET /v1/templates/{id}">;

function templateText(template: TemplateDetail): Output {
  const ca = template.cube_egress_ca_baked
    ? `added: guests trust the egress proxy's CA ${template.cube_egress_ca_fingerprint}`
    : "";
  const artifact =
    template.artifact_id === ""
      ? ""
      : `${template.artifact_id} ${formatBytes(template.artifact_size_bytes)}`;
  const labels = Object.entries(template.labels).map(([key, value]) => `${key}=${value}`);
  const head = lines([
    ["template_id", template.template_id],
    ["name", template.display_name],
    ["instance_type", template.instance_type],
    ["status", describeStatus(template)],
    ["last_error", template.last_error],
    ["warning", template.warning],
    ["on_demand", template.on_demand === true ? consumersText(template) : ""],
    [
      "expire_after",
      template.expire_after_s === undefined ? "" : durationText(template.expire_after_s),
    ],
    ["deleted_by_retention", template.retention?.due_at ?? ""],
    ["created_at", template.created_at],
    ["image_info", template.image_info],
    ["image_names", template.image_names?.join(", ") ?? ""],
    ["architectures", formatArchitectures(template)],
    ["variant_of", template.variant_of ?? ""],
    ["origin_sandbox_id", template.origin_sandbox_id],
    ["origin_node_id", template.origin_node_id],
    ["parent_id", template.parent_id],
    ["job_id", template.job_id],
    ["artifact", artifact],
    ["artifact_on_disk", diskText(template.artifact_disk_bytes)],
    ["artifact_own_size", diskText(template.artifact_own_bytes)],
    ["image_state", template.image_state],
    ["artifact_digest", template.artifact_digest],
    ["labels", labels.join(", ")],
    ["protected", template.protected ? "yes" : ""],
    ...sleepLines(template),
    ...durableLines(template),
    ...ownerLines(template),
    ["cube_egress_ca", ca],
    [
      "cube_network_config",
      template.create_request === undefined
        ? ""
        : networkText(template.create_request.cube_network_config),
    ],
  ]);
  const { create_request: stored } = template;
  const request = stored === undefined ? "" : ["\n", json(stored)];
  return [sections(head, replicaTable(template.replicas)), request];
}

const consumersText = ({ copies, desired_nodes }: TemplateInfo): string =>
  `copies: ${copies}; holders: ${desired_nodes.join(", ") || "none yet"}`;

const replicaTable = (items: readonly ReplicaStatus[]): Output =>
  table(
    ["NODE_ID", "NODE_IP", "STATUS", "PHASE", "SPEC", "ERROR"],
    items.map((replica) => [
      replica.node_id,
      replica.node_ip,
      describeReplicaState(replica),
      replica.phase,
      replica.spec ?? "",
      replica.error_message ?? "",
    ]),
  );

interface DeleteFlags {
  force?: boolean;
  tag?: string[];
  templateId?: string[];
  json?: boolean;
}

/** Makes the command `tpl delete` or `rmi`. */
export function registerTemplateDelete(remove: Command, context: CliContext): void {
  withJson(remove)
    .description("delete templates; if one cannot be deleted, the others still are")
    .argument("[templates...]", "ids or names")
    .option("--template-id <id>", "the template, as an option (repeat for more)", collect)
    .option("--tag <tag>", "give up this tag of the template (repeat for more)", collect)
    .option(
      "-f, --force",
      "also give up its tags, and cancel its jobs; templates that sandboxes use are never deleted",
    )
    .action(async (ids: string[], flags: DeleteFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const all = [...ids, ...(flags.templateId ?? [])];
        if (all.length === 0) throw new AppError("template_id_required");
        const query = { force: flags.force, tags: flags.tag?.join(",") };
        const deleted: string[] = [];
        const failed: { id: string; error: AppError }[] = [];
        for (const id of all) {
          try {
            const { untagged, deleted: template_id } = await client
              .call("DELETE /v1/templates/{id}", { params: { id }, query })
              .then(
                (response) => ({ untagged: [], deleted: response.template_id }),
                async (error: unknown) => {
                  // An image that has other names loses only the given name.
                  const hasTags = isAppError(error, "template_in_use") && "tags" in error.meta;
                  const mayBeImage =
                    remove.name() === "rmi" && (hasTags || isAppError(error, "template_not_found"));
                  if (!mayBeImage || (await findImageId(client, id)) === undefined) throw error;
                  return client.call("DELETE /v1/images", { query: { name: id } });
                },
              );
            if (flags.json !== true)
              for (const name of untagged) context.io.out(`untagged: ${name}\n`);
            if (template_id === undefined) continue;
            deleted.push(template_id);
            if (flags.json !== true) context.io.out(`template deleted: ${template_id}\n`);
          } catch (error) {
            if (!isAppError(error) || error.code === "daemon_unreachable") throw error;
            failed.push({ id, error });
          }
        }
        const failures = failed.map(({ id, error: { code, message: detail } }) => ({
          template: id,
          code,
          detail,
        }));
        if (flags.json === true) context.io.out(json({ deleted, failed: failures }));
        reportFailed(context, failed, all.length);
      }),
    );
}

/** @throws AppError with the code of the first failure, if there is one */
function reportFailed(
  { io }: CliContext,
  failed: readonly { id: string; error: AppError }[],
  count: number,
): void {
  const [first] = failed;
  if (first === undefined) return;
  if (count === 1) throw first.error;
  for (const { id, error } of failed) io.err(`error: ${id}: ${error.message}\n`);
  throw new AppError(first.error.code, `${failed.length} of ${count} were not deleted`);
}

interface JobFlags {
  json?: boolean;
  jobId?: string;
  interval?: number;
}

/**
 * The id of a job, given as an argument or as the Go package's --job-id. For the id or name of a
 * template: its last job.
 */
async function findJobId(
  client: Client,
  positional: string | undefined,
  flags: { jobId?: string },
): Promise<string> {
  const id = positional ?? flags.jobId;
  if (id === undefined || id === "") throw new AppError("invalid_request", "job id is required");
  try {
    await client.call("GET /v1/jobs/{id}", { params: { id } });
    return id;
  } catch (error) {
    // Any other error is left to the caller that uses the id: it may be temporary.
    if (!isAppError(error, "job_not_found")) return id;
  }
  const template = client.call("GET /v1/templates/{id}", { params: { id } });
  const { job_id = "" } = (await template.catch(() => undefined)) ?? {};
  return job_id === "" ? id : job_id;
}

function registerStatus(group: Command, context: CliContext): void {
  withJson(group.command("status"))
    .description("show a template's job")
    .argument("[job]", "job id, or a template's id or name")
    .option("--job-id <id>", "the job, as an option")
    .action(async (id: string | undefined, flags: JobFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const jobId = await findJobId(client, id, flags);
        const job = await client.call("GET /v1/jobs/{id}", { params: { id: jobId } });
        context.io.out(flags.json === true ? json(job) : jobLines(job));
      }),
    );
}

function registerWatch(group: Command, context: CliContext): void {
  withJson(group.command("watch"))
    .description("follow a job to its end")
    .argument("[job]", "job id, or a template's id or name")
    .option("--job-id <id>", "the job, as an option")
    .option("--interval <seconds>", "pause between polls when there is no event stream", seconds, 2)
    .action(async (id: string | undefined, flags: JobFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const job = await followJob(context.io, client, await findJobId(client, id, flags), {
          quiet: flags.json,
          intervalMs: Math.max(0.1, flags.interval ?? 2) * 1_000,
        });
        if (flags.json === true) context.io.out(json(job));
        else if (context.io.isOutputTty === true) printJobResult(context.io, job);
        requireReady(job);
      }),
    );
}
