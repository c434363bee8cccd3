/** `tpl export`, `snapshot export` and `import`: templates and snapshots as files. */
import { once } from "node:events";
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { Readable } from "node:stream";
import type { Command } from "commander";
import { getArchitecture, AppError } from "../../domain/core.ts";
import type { Imported } from "../../domain/index.ts";
import { registerCubeSandbox } from "../import-cubesandbox/register.ts";
import type { Client } from "../../client/api/client.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { followJob, requireReady } from "../../client/api/job-follow.ts";
import { withOnDemand } from "../kit/create-options.ts";
import { checkOutput, writeFileWhole } from "../kit/output-file.ts";
import { platformOption } from "../kit/shared-flags.ts";
import { json, lines } from "../kit/table.ts";
import { withWait } from "../kit/template-args.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter tpl export web -o web.bundle
  templatecenter import web.bundle --trust 12D3KooWSPxQHe7ExzqzNNaaFBeRAPdCPADExbWjC3ZaYdwHMd1z
  templatecenter tpl export web -o - | ssh other templatecenter import - --new-id
`;
const BUNDLE_TYPE = "application/x-tar";
const STANDARD = "-";

/** A bundle has one architecture. @throws AppError image_platform_missing */
async function findVariantId(client: Client, name: string, architecture: string): Promise<string> {
  const template = await client.call("GET /v1/templates/{id}", { params: { id: name } });
  const found = [template, ...(template.variants ?? [])].find(
    (template) => getArchitecture(template) === architecture,
  );
  if (found?.template_id !== undefined) return found.template_id;
  throw new AppError(
    "image_platform_missing",
    `template ${name} has no variant for ${architecture}`,
  );
}

/** Adds the `export` command to the group of a resource at `/v1/<resource>`. */
export function registerExport(
  group: Command,
  context: CliContext,
  what: { readonly name: string; readonly resource: "templates" | "snapshots" },
): void {
  const exporting = group.command("export");
  if (what.resource === "templates")
    exporting.addOption(platformOption("of the variant to export"));
  exporting
    .description(`write a ${what.name} to one signed file that \`import\` reads elsewhere`)
    .argument(`<${what.name}>`, "id or name")
    .requiredOption("-o, --output <file>", "the file, or - for standard output")
    .action(async (typed: string, flags: { output: string; platform?: string }, command: Command) =>
      context.withClient(command, async (client) => {
        if (flags.output !== STANDARD) await checkOutput(flags.output, "replace");
        const id =
          flags.platform === undefined ? typed : await findVariantId(client, typed, flags.platform);
        const signal = context.io.interrupted;
        // No time limit on silence: a snapshot's memory is hashed before the first byte is sent.
        const response = await client.stream(`GET /v1/${what.resource}/{id}/export`, {
          params: { id },
          signal,
          silenceMs: 0,
        });
        if (flags.output === STANDARD) {
          for await (const bytes of response) await context.io.write(bytes as Uint8Array);
          return;
        }
        await writeFileWhole(response, flags.output);
        context.io.out(`${flags.output}\n`);
      }),
    );
}

interface ImportFlags {
  id?: string;
  newId?: true;
  name?: string;
  node?: string[];
  onDemand?: true;
  copies?: number;
  trust?: string[];
  wait?: true;
  detach?: true;
  json?: boolean;
}

export async function openInput(context: CliContext, file: string): Promise<Readable> {
  if (file === STANDARD) return Readable.from(context.io.stdin());
  if ((await stat(file).catch(() => undefined))?.isDirectory()) {
    throw new AppError("invalid_request", `${file} is a folder: name a file in it`);
  }
  const stream = createReadStream(file);
  try {
    await once(stream, "open");
  } catch (cause) {
    throw new AppError("invalid_request", `${file} cannot be read`, { cause });
  }
  return stream;
}

const importedText = (done: Imported): Output =>
  lines([
    ["template_id", done.template_id],
    ["kind", done.kind],
    ["outcome", done.outcome],
    ["artifact_id", done.artifact_id],
    ["job_id", done.job_id],
    ["signed_by", `${done.signed_by.key} (${done.signed_by.node_id})`],
  ]);

export function registerImport(program: Command, context: CliContext): void {
  const command = program.command("import");
  registerCubeSandbox(command, context);
  withOnDemand(withWait(withJson(command)))
    .description("import an exported template or snapshot, after verifying all of it")
    .argument("<file>", "the bundle, or - for standard input")
    .option("--id <id>", "give it this id instead of its own")
    .option("--new-id", "give it a new id")
    .option("--name <name>", "display name")
    .option("--node <node>", "only these nodes may hold the template (repeat)", collect)
    .option("--trust <key>", "trust this signer besides the members of the cluster", collect)
    .addHelpText("before", EXAMPLES)
    .action(async (file: string, flags: ImportFlags, command: Command) =>
      context
        .withClient(command, async (client) => {
          const stream = await openInput(context, file);
          const done = await client.call("POST /v1/import", {
            query: {
              template_id: flags.id,
              new_id: flags.newId,
              display_name: flags.name,
              distribution_scope: flags.node?.join(","),
              on_demand: flags.onDemand,
              copies: flags.copies,
              trust: flags.trust?.join(","),
            },
            stream,
            headers: { "content-type": BUNDLE_TYPE },
            signal: context.io.interrupted,
            silenceMs: 0,
          });
          const isWaiting = flags.detach !== true && (flags.wait === true || context.io.isTty);
          if (done.outcome === "accepted" && isWaiting) {
            const quiet = flags.json === true;
            requireReady(await followJob(context.io, client, done.job_id, { quiet }));
          }
          context.io.out(flags.json === true ? json(done) : importedText(done));
        })
        .catch(async (error: unknown) => {
          const { explainFailedImport } = await import("../mistakes/image-import.ts");
          throw await explainFailedImport(error, file === STANDARD ? undefined : file);
        }),
    );
}
