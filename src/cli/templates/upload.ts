/** `upload`: the archives that builds have sent to the cluster. */
import type { Command } from "commander";
import { AppError, formatBytes, qualifiedName, splitName } from "../../domain/core.ts";
import type { UploadList } from "../../domain/index.ts";
import type { Client } from "../../client/api/client.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import type { CliIo } from "../../client/api/io.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

interface Flags {
  readonly project?: string;
  readonly json?: boolean;
  readonly quiet?: boolean;
  readonly unused?: boolean;
}

const nameOf = ({ project, sha256 }: UploadList["items"][number]): string =>
  qualifiedName(project, sha256);

function warnOfSilence(io: CliIo, { unanswered }: Pick<UploadList, "unanswered">): void {
  for (const { node_id, reason } of unanswered) {
    io.err(`warning: ${node_id} did not respond: ${reason}\n`);
  }
}

const listUploads = async (client: Client, { project }: Flags) =>
  await client.call("GET /v1/uploads", { query: { project } });

const uploadTable = ({ items }: UploadList): Output =>
  table(
    ["UPLOAD", "SIZE", "NODES", "EXPIRES_AT", "USED_BY"],
    items.map((upload) => [
      nameOf(upload),
      formatBytes(upload.size_bytes),
      upload.nodes.join(","),
      upload.expires_at,
      upload.used_by.join(",") || "-",
    ]),
  );

async function deleteUploads(io: CliIo, client: Client, given: readonly string[], flags: Flags) {
  const unused = flags.unused === true ? (await listUploads(client, flags)).items : [];
  const names = [...given, ...unused.filter((upload) => upload.used_by.length === 0).map(nameOf)];
  for (const reference of names) {
    const { project = flags.project, name } = splitName(reference);
    const result = await client.call("DELETE /v1/uploads/{sha256}", {
      params: { sha256: name },
      query: { project },
    });
    warnOfSilence(io, result);
    io.out(`${reference}\n`);
  }
}

export function registerUpload(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("upload")
    .description("list and delete the files that builds have uploaded");
  withJson(group.command("list").alias("ls"))
    .description("list the uploads on all nodes, largest first")
    .option("--project <name>", "only those of this project")
    .option("-q, --quiet", "print only their names")
    .action(async (flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await listUploads(client, flags);
        warnOfSilence(io, list);
        if (flags.json === true) io.out(json(list));
        else if (flags.quiet === true)
          for (const upload of list.items) io.out(`${nameOf(upload)}\n`);
        else io.out(uploadTable(list));
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("delete uploads on all nodes; a later build sends them again")
    .argument("[uploads...]", "their names, as `upload list` shows them")
    .option("--unused", "all that no active build needs")
    .option("--project <name>", "only those of this project")
    .action(async (names: string[], flags: Flags, command: Command) => {
      if ((names.length === 0) !== (flags.unused === true)) {
        throw new AppError("invalid_request", "give either the names of uploads, or --unused");
      }
      await context.withClient(command, (client) => deleteUploads(io, client, names, flags));
    });
}
