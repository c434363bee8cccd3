/** `backup` and `restore`. */
import { Option, type Command } from "commander";
import { AppError, isAppError } from "../../domain/core.ts";
import type { RestoreProgress } from "../../domain/index.ts";
import { openInput } from "../templates/bundle.ts";
import type { Client } from "../../client/api/client.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { Interrupted } from "../../client/api/job-follow.ts";
import type { CliIo } from "../../client/api/io.ts";
import { checkOutput } from "../kit/output-file.ts";
import { json, lines, table } from "../kit/table.ts";

const EXAMPLES = `
Examples:
  templatecenter backup cluster.backup
  templatecenter backup records.backup --records-only
  templatecenter restore cluster.backup --check
  templatecenter restore cluster.backup
`;
const POLL_MS = 500;

/** Loads the reader only now, because its schemas would slow every other command. */
const backupFile = () => import("./backup-file.ts");

interface BackupFlags {
  artifacts?: true;
  irreplaceable?: true;
  recordsOnly?: true;
  volumes?: boolean;
  sandboxes?: boolean;
  allowIncomplete?: true;
  withoutSecretKeys?: true;
  json?: true;
}

interface RestoreFlags {
  merge?: true;
  detach?: true;
  check?: true;
  settings?: true;
  bucketKey?: true;
  json?: true;
}

async function backUp(io: CliIo, client: Client, file: string, flags: BackupFlags): Promise<void> {
  if (file !== "-") await checkOutput(file, "replace");
  const { HEADERS: headers, saveBackup, showBackup } = await backupFile();
  const { recordsOnly, artifacts, irreplaceable, volumes = recordsOnly !== true } = flags;
  const files = recordsOnly ? "none" : artifacts ? "all" : "irreplaceable";
  const query = {
    files,
    volumes,
    sandboxes: flags.sandboxes === false ? false : undefined,
  } as const;
  // No time limit on silence: a snapshot's memory is hashed before it is sent.
  const download = () =>
    client.stream("POST /v1/backup", { query, headers, signal: io.interrupted, silenceMs: 0 });
  // Whoever names the parts has not asked for the keys.
  const namesParts = [recordsOnly, artifacts, irreplaceable, flags.volumes].includes(true);
  const demands = {
    keys: !namesParts && flags.withoutSecretKeys !== true,
    isComplete: flags.allowIncomplete !== true,
  };
  const backup = await saveBackup(io, download, file, demands);
  showBackup(file === "-" ? { ...io, out: io.err } : io, backup, flags, demands);
}

/** Waits until no template is pending. Returns undefined if this client has lost its access. */
async function awaitReplicas(io: CliIo, client: Client): Promise<RestoreProgress | undefined> {
  try {
    for (let reported = 0; ; await io.clock.sleep(POLL_MS, { signal: io.interrupted })) {
      const progress = await client.call("GET /v1/restore");
      if (progress.waiting === 0) return progress;
      if (progress.waiting !== reported) io.err(`templates still to make: ${progress.waiting}\n`);
      reported = progress.waiting;
    }
  } catch (error) {
    const continues = "the restore continues; follow it with: templatecenter tpl list";
    if (io.interrupted.aborted) throw new Interrupted(continues);
    if (!isAppError(error, "unauthorized")) throw error;
    io.err(`requests need one of the restored tokens now; ${continues}\n`);
    return undefined;
  }
}

async function restore(context: CliContext, client: Client, file: string, flags: RestoreFlags) {
  const { io } = context;
  const done = await client.call("POST /v1/restore", {
    query: { merge: flags.merge },
    stream: await openInput(context, file),
    headers: { "content-type": "application/x-tar" },
    silenceMs: 0,
  });
  const {
    warnings,
    failed_volumes: volumes = [],
    failed_sandboxes: sandboxes = [],
    ...counts
  } = done;
  if (!flags.json) io.out(lines(Object.entries(counts)));
  io.err(lines(warnings.map((warning) => ["warning", warning])));
  const progress = flags.detach ? undefined : await awaitReplicas(io, client);
  io.out(flags.json ? json({ ...done, ...progress }) : lines([["ready", progress?.ready]]));
  const rows = (progress?.failed ?? []).map(({ template_id, reason }) => [template_id, reason]);
  const all = [
    ...rows,
    ...volumes.map(({ name, reason }) => [`volume ${name}`, reason]),
    ...sandboxes.map(({ sandbox_id, name = sandbox_id, reason }) => [`sandbox ${name}`, reason]),
  ];
  if (all.length === 0) return;
  if (!flags.json) io.out(["\n", table(["FAILED", "REASON"], all)]);
  const failures = [
    ...(rows.length > 0 ? [`${rows.length} of its templates and snapshots cannot be used`] : []),
    ...(volumes.length > 0 ? [`${volumes.length} of its volumes could not be created`] : []),
    ...(sandboxes.length > 0 ? [`${sandboxes.length} of its sandboxes could not be created`] : []),
  ];
  const elsewhere =
    volumes.length + sandboxes.length > 0
      ? "; on another node, that puts the missing volumes and sandboxes there"
      : "";
  const hint = `remove the causes, then run the command again with --merge${elsewhere}`;
  throw new AppError("internal", `the backup is restored, but ${failures.join(", and ")}`, {
    meta: { hint },
  });
}

export function registerBackup(program: Command, context: CliContext): void {
  const { io } = context;
  withJson(program.command("backup"))
    .description(
      "write everything irreplaceable of the cluster to one file, or fail and name what is missing",
    )
    .argument("<file>", "the file, or - for standard output")
    .addOption(
      new Option("--records-only", "leave out all files, volumes and sandboxes").conflicts([
        "irreplaceable",
        "artifacts",
      ]),
    )
    .option("--irreplaceable", "include the files that no registry can bring back (default)")
    .option("--artifacts", "also include the images that a registry can bring back")
    .option("--volumes", "include the volumes of all nodes (default, unless --records-only)")
    .option("--no-volumes", "leave out the volumes")
    .option("--no-sandboxes", "leave out the sandboxes")
    .option("--without-secret-keys", "accept that no backup has the key of secrets")
    .option("--allow-incomplete", "replace the file and succeed, whatever the backup lacks")
    .addHelpText("before", EXAMPLES)
    .action((file: string, flags: BackupFlags, command: Command) =>
      context.withClient(command, (client) => backUp(io, client, file, flags)),
    );
  const only = (flag: string, does: string) =>
    new Option(flag, `only ${does}; needs no daemon`).conflicts(["merge", "detach"]);
  withJson(program.command("restore"))
    .description("restore a backup into this node or its cluster, after verifying all of it")
    .argument("<file>", "the backup, or - for standard input")
    .option("--merge", "add what is missing, although there are templates already")
    .option("--detach", "don't wait until the templates are ready")
    .addOption(only("--check", "verify the file and show what it has"))
    .addOption(only("--settings", "print its settings as a configuration file"))
    .addOption(only("--bucket-key", "print the key of the S3 bucket, for bucket_key_file"))
    .addHelpText("before", EXAMPLES)
    .action(async (file: string, flags: RestoreFlags, command: Command) => {
      if (!flags.check && !flags.settings && !flags.bucketKey) {
        return context.withClient(command, (client) => restore(context, client, file, flags));
      }
      const { inspectBackup } = await backupFile();
      await inspectBackup(io, await openInput(context, file), flags);
    });
}
