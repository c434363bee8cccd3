import type { Command } from "commander";
import { AppError, formatBytes, provenanceText } from "../../domain/core.ts";
import type { ArtifactInfo } from "../../domain/index.ts";
import { registerUndelete } from "./gc.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { checkOutput, writeFileWhole } from "../kit/output-file.ts";
import { diskText, json, lines, table } from "../kit/table.ts";
import type { Packages } from "../../client/api/schema.ts";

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
        const one = await client.call("GET /v1/artifacts/{id}", { params: { id } });
        io.out(flags.json === true ? json(one) : artifactText(one));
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

const artifactTable = (items: readonly ArtifactInfo[]): string =>
  table(
    ["ARTIFACT_ID", "STATUS", "SIZE", "DIGEST", "IMAGE", "CREATED_AT", "ON_DISK"],
    items.map((one) => [
      one.artifact_id,
      one.status,
      formatBytes(one.ext4_size_bytes),
      one.digest,
      one.source_image_ref,
      one.created_at,
      diskText(one.disk_bytes),
    ]),
  );

const packageTable = ({ packages }: Packages): string =>
  table(
    ["TYPE", "NAME", "VERSION"],
    packages.flatMap((one) => {
      if (!("externalRefs" in one)) return [];
      const type = /^pkg:(\w+)\//.exec(one.externalRefs?.[0]?.referenceLocator ?? "")?.[1] ?? "";
      return [[type, one.name, one.versionInfo]];
    }),
  );

const artifactText = (one: ArtifactInfo): string =>
  lines([
    ["artifact_id", one.artifact_id],
    ["status", one.status],
    ["digest", one.digest],
    ["ext4_size_bytes", one.ext4_size_bytes],
    ["data_bytes", one.data_bytes],
    ["disk_bytes", one.disk_bytes],
    ["entries", one.entries],
    ["source_image_ref", one.source_image_ref],
    ["source_image_digest", one.source_image_digest],
    ["template_spec_fingerprint", one.template_spec_fingerprint],
    ["writable_layer_size", one.writable_layer_size],
    ["holders", one.holders.join(", ")],
    ["last_error", one.last_error],
    ["created_at", one.created_at],
    ["provenance", provenanceText(one)],
    ["built_by", one.provenance?.builder ?? ""],
    [
      "built_with",
      Object.entries(one.provenance?.options ?? {})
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
