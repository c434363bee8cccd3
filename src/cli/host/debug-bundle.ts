/**
 * Writes a debug bundle: the daemon's report if it responds, and otherwise what can be collected on
 * this host.
 */
import { gzipSync } from "node:zlib";
import type { Command } from "commander";
import { isAppError, isSafeId } from "../../domain/index.ts";
import { DebugFiles } from "../../daemon/debug/files.ts";
import { redactLogLine } from "../../daemon/debug/log-lines.ts";
import { listSecrets } from "../../daemon/debug/settings.ts";
import { readJournal, readLogFile } from "../../daemon/debug/stored-log.ts";
import { createCleanText, type CleanText } from "../../daemon/debug/texts.ts";
import type { LoadedConfig } from "../../daemon/host/config.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../formats/tar/tar-writer.ts";
import { checkConfig, checkDriver } from "../../daemon/start/check.ts";
import type { CliContext } from "../kit/context.ts";
import { DEFAULT_FILE } from "./default-file.ts";
import { collectFindings, findingsText } from "./doctor.ts";
import { checkOutput, writeOutput } from "../kit/output-file.ts";
import { readUncheckedConfig } from "./read-config.ts";
import { plain, formatOutput } from "../../client/api/plain-text.ts";

/** A daemon that is silent for this long counts as down. */
const SILENCE_MS = 45_000;

type Report = Pick<DebugFiles, "files" | "missing">;

/** Says whether a daemon could start with the configuration, as `config check` does. */
async function verdictOn(reading: Promise<LoadedConfig>, clean: CleanText): Promise<string> {
  try {
    const { config } = await reading;
    await checkConfig(config);
    await checkDriver(config);
    return "the configuration is valid\n";
  } catch (error) {
    if (!isAppError(error)) throw error;
    // Leaves the cause out, in which a parser quotes the file.
    return `${error.message.split("\n").map(clean).join("\n")}\n`;
  }
}

async function collect(context: CliContext, command: Command, version: string): Promise<Report> {
  const { io } = context;
  const flags = command.opts<{ log?: string; guestOutput?: boolean }>();
  const namedLog = flags.log === undefined ? undefined : await readLogFile(flags.log);
  const reading = readUncheckedConfig(command, io, DEFAULT_FILE);
  const loaded = await reading.catch(() => undefined);
  // The daemon's socket is in the data folder, which its configuration may name.
  if (loaded?.sources["data_dir"] === "file") {
    command.setOptionValue("dataDir", loaded.config.data_dir);
  }
  const clean = createCleanText(listSecrets(loaded, io.env));
  const bundle = new DebugFiles(io.clock, clean);
  await context.withClient(command, async (client) => {
    const { socketPath, dataDir } = client.target;
    try {
      const { files, missing } = await client.call("GET /v1/debug", {
        query: { guest_output: flags.guestOutput },
        silenceMs: SILENCE_MS,
      });
      Object.assign(bundle.files, files);
      bundle.missing.push(...missing);
    } catch (error) {
      // This host's state says nothing about a remote daemon.
      if (socketPath === undefined || !isAppError(error)) throw error;
      bundle.note("the daemon's state", error);
      await bundle.addHost({ version, environment: io.env, dataDir, loaded });
      await bundle.add("config-check.txt", () => verdictOn(reading, clean));
    }
    if (socketPath === undefined && namedLog === undefined) return;
    await bundle.add("stored-log.jsonl", async () =>
      (namedLog ?? (await readJournal(io.env))).map((line) => redactLogLine(line, clean)).join(""),
    );
  });
  await bundle.add("doctor.txt", async () => {
    const findings = await collectFindings(context, command);
    return formatOutput(
      findingsText(
        findings.map((finding) => ({
          ...finding,
          // Errors of background work may quote values that only the daemon knows. Its log has them.
          detail: clean(finding.detail.replace(/( has failed \d+ times): .*/, "$1")),
          fix: finding.fix && clean(finding.fix),
        })),
      ),
    );
  });
  return bundle;
}

function buildArchive(folder: string, files: Report["files"], nowMs: number): Buffer {
  const entry = { kind: "file", linkName: "", mode: 0o644, uid: 0, gid: 0 } as const;
  const rest = { mtimeSeconds: nowMs / 1_000, deviceMajor: 0, deviceMinor: 0 };
  const blocks = Object.entries(files)
    .filter(([name]) => name.split("/").every(isSafeId))
    .flatMap(([name, text]) => {
      const bytes = Buffer.from(text);
      const own = { name: `${folder}/${name}`, sizeBytes: bytes.length };
      return [...tarHeaders({ ...entry, ...rest, ...own }), bytes, paddingFor(bytes.length)];
    });
  return gzipSync(Buffer.concat([...blocks, ARCHIVE_END]));
}

/** @throws AppError invalid_request, disk_space_low; with `--server` also the daemon's errors */
export async function writeDebugBundle(
  context: CliContext,
  command: Command,
  { file, version }: { readonly file: string | undefined; readonly version: string },
): Promise<void> {
  const { io } = context;
  const now = new Date(io.clock.now());
  const folder = `templatecenter-debug-${now.toISOString().replaceAll(/[-:]|\.\d+/g, "")}`;
  const path = file ?? `${folder}.tar.gz`;
  await checkOutput(path, "create");
  const { files, missing } = await collect(context, command, version);
  io.interrupted.throwIfAborted();
  const notes = missing.map((part) => `not included: ${plain(part)}\n`);
  if (command.getOptionValue("guestOutput") === true) {
    notes.push("jobs/ has the output of guests, which may show secrets\n");
  }
  const about = `Debug bundle made by templatecenter ${version} at ${now.toISOString()}\n`;
  const all = { ...files, "README.txt": about + notes.join("") };
  await writeOutput(path, (output) => output.writeFile(buildArchive(folder, all, now.getTime())));
  for (const note of notes) io.err(`warning: ${note}`);
  io.err(
    "the bundle names hosts, addresses, images and templates: look at it before you share it\n",
  );
  io.out(`${path}\n`);
}
