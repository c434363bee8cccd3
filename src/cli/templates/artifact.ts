import type { Command } from "commander";
import { AppError, formatBytes, provenanceText } from "../../domain/core.ts";
import type { ArtifactInfo } from "../../domain/index.ts";
import { registerUndelete } from "./gc.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { checkOutput, writeFileWhole } from "../kit/output-file.ts";
import { diskText, json, lines, table } from "../kit/table.ts";
import type { Packages } from "../../client/api/schema.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter artifact list
  templatecenter artifact packages rfs-0123456789abcdef01234567 --json > packages.spdx.json
  templatecenter artifact download rfs-0123456789abcdef01234567 --output root.ext4
`;

/** `artifact`: list, info, packages, download, undelete. */
export function registerArtifact(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("artifact")
    .description("list and download root filesystem artifacts")
    .addHelpText("before", EXAMPLES);
  withJson(group.command("list").alias("ls"))
    .description("list artifacts")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const page = await client.call("GET /v1/artifacts");
        io.out(flags.json === true ? json(page) : artifactTable(page.items));
      }),
    );
  withJson(group.command("info"))
    .description("show one artifact")
    .argument("<artifact>", "artifact id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const artifact = await client.call("GET /v1/artifacts/{id}", { params: { id } });
        io.out(flags.json === true ? json(artifact) : artifactText(artifact));
      }),
    );
  withJson(group.command("packages"))
    .description("list the packages in an artifact; as JSON, an SPDX 2.3 document")
    .argument("<artifact>", "artifact id")
    .action(async (id: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const document = await client.call("GET /v1/artifacts/{id}/packages", { params: { id } });
        if (flags.json === true) return io.out(json(document));
        io.out(packageTable(document));
        if (document.comment !== undefined) io.err(`${document.comment}\n`);
      }),
    );
  registerDownload(group, context);
  registerUndelete(group, context);
}

const artifactTable = (items: readonly ArtifactInfo[]): Output =>
  table(
    ["ARTIFACT_ID", "STATUS", "SIZE", "DIGEST", "IMAGE", "CREATED_AT", "ON_DISK"],
    items.map((artifact) => [
      artifact.artifact_id,
      artifact.status,
      formatBytes(artifact.ext4_size_bytes),
      artifact.digest,
      artifact.source_image_ref,
      artifact.created_at,
      diskText(artifact.disk_bytes),
    ]),
  );

const packageTable = ({ packages }: Packages): Output =>
  table(
    ["TYPE", "NAME", "VERSION"],
    packages.flatMap((lookup) => {
      if (!("externalRefs" in lookup)) return [];
      const type = /^pkg:(\w+)\//.exec(lookup.externalRefs?.[0]?.referenceLocator ?? "")?.[1] ?? "";
      return [[type, lookup.name, lookup.versionInfo]];
    }),
  );

const artifactText = (artifact: ArtifactInfo): Output =>
  lines([
    ["artifact_id", artifact.artifact_id],
    ["status", artifact.status],
    ["digest", artifact.digest],
    ["ext4_size_bytes", artifact.ext4_size_bytes],
    ["data_bytes", artifact.data_bytes],
    ["disk_bytes", artifact.disk_bytes],
    ["entries", artifact.entries],
    ["source_image_ref", artifact.source_image_ref],
    ["source_image_digest", artifact.source_image_digest],
    ["template_spec_fingerprint", artifact.template_spec_fingerprint],
    ["writable_layer_size", artifact.writable_layer_size],
    ["holders", artifact.holders.join(", ")],
    ["last_error", artifact.last_error],
    ["created_at", artifact.created_at],
    ["provenance", provenanceText(artifact)],
    ["built_by", artifact.provenance?.builder ?? ""],
    [
      "built_with",
      Object.entries(artifact.provenance?.options ?? {})
        .join(" ")
        .replaceAll(",", "="),
    ],
  ]);

function registerDownload(group: Command, context: CliContext): void {
  group
    .command("download")
    .description("download an artifact's ext4 file")
    .argument("<artifact>", "artifact id")
    .requiredOption("--output <file>", "the file to write; an existing one is replaced")
    .option("--artifact-token <token>", "download token; not needed over the local socket")
    .action(async (id: string, flags: { output: string; artifactToken?: string }, command) =>
      context.withClient(command as Command, async (client) => {
        await checkOutput(flags.output, "replace");
        const token = flags.artifactToken;
        const headers = token === undefined ? undefined : { "x-cube-artifact-token": token };
        const response = await client.stream("GET /v1/artifacts/{id}/content", {
          params: { id },
          headers,
          signal: context.io.interrupted,
        });
        const expected = Number(response.headers["content-length"]);
        await writeFileWhole(response, flags.output, (bytes) => {
          if (bytes === expected) return;
          const got = `${bytes} of ${expected} bytes`;
          throw new AppError("artifact_corrupt", `artifact ${id} is incomplete: ${got}`);
        });
        context.io.out(`${flags.output}\n`);
      }),
    );
}
