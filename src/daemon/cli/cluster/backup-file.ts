/** Saves, verifies and describes the file of a backup. */
import { addAbortSignal, type Readable } from "node:stream";
import { stringify } from "smol-toml";
import { AppError, BACKUP_VERSIONS, hasVolumes, isIrreplaceable } from "../../../domain/index.ts";
import { readBackup, type Backup } from "../../control/backups/read.ts";
import type { CliIo } from "../../../client/api/io.ts";
import { writeOutput } from "../kit/output-file.ts";
import { json, lines } from "../kit/table.ts";

/** Tells the daemon the newest format that this command can verify. */
export const FORMAT_HEADERS = { "x-backup-format": String(BACKUP_VERSIONS.sharedChunks) };

type Download = () => Promise<AsyncIterable<Uint8Array>>;

async function* received(io: CliIo, download: Download): AsyncGenerator<Uint8Array> {
  const body = await download();
  try {
    yield* body;
  } catch (cause) {
    io.interrupted.throwIfAborted();
    const meta = {
      hint: "its log has the reason, such as a damaged file or a node that went down",
    };
    throw new AppError("daemon_unreachable", "the daemon broke off the backup", { cause, meta });
  }
}

/** Writes the backup while verifying it. An older file is replaced only by a complete backup. */
export async function saveBackup(io: CliIo, download: Download, file: string): Promise<Backup> {
  async function* copied(write: (bytes: Uint8Array) => Promise<void>) {
    for await (const bytes of received(io, download)) {
      await write(bytes);
      yield bytes;
    }
  }
  if (file === "-") return readBackup(copied((bytes) => io.write(bytes)));
  // The older file may have the last copy of what is missing now.
  const chooseName = ({ missing, missingVolumes }: Backup) =>
    missing.length + missingVolumes.length === 0 ? file : `${file}.incomplete`;
  const backup = await writeOutput(
    file,
    (output) => readBackup(copied((bytes) => output.writeFile(bytes))),
    chooseName,
  );
  if (chooseName(backup) !== file) io.err(`written to ${chooseName(backup)} instead of ${file}\n`);
  return backup;
}

/** What a recovery needs besides this backup. */
function listLeftOut({ header, records }: Backup) {
  const encrypted = [...records.secret.values(), ...records.authority.values()];
  const keys = new Set(encrypted.map((record) => `secret-keys/${record.encrypted.key_id}`));
  // A backup of 0.3.0 does not say how many there were.
  const volumes = hasVolumes(header) ? 0 : (header.cluster_volumes ?? null);
  const notes = [...keys].map(
    (file) => `no backup has the key of secrets: keep a copy of ${file} of the data folder apart`,
  );
  if (volumes === null) notes.push("the backup has no volumes");
  else if (volumes > 0)
    notes.push(
      `the backup has no volumes, and the cluster has ${volumes}: \`backup --volumes\` includes them`,
    );
  return { left_out: { key_files: [...keys], volumes }, notes };
}

/** @throws AppError artifact_source_missing if the backup lacks requested files */
export function showBackup(io: CliIo, backup: Backup, flags: { readonly json?: true }): void {
  const { header, records, missing, missingVolumes } = backup;
  const { created_at, node_id, cluster_id, files } = header;
  const all = [...records.template.values()];
  const snapshots = all.filter(({ kind }) => kind === "snapshot").length;
  const summary = {
    created_at,
    node_id,
    cluster_id,
    templates: all.length - snapshots,
    snapshots,
    tags: records.tag.size,
    tokens: records.token.size,
    files,
    usage_rows: backup.usage.rows,
    ...(hasVolumes(header) && { volumes: backup.volumes.length }),
  };
  const warnings = [...header.warnings];
  const exposed = all.filter((one) => isIrreplaceable(one, records)).length;
  if (files === "none" && exposed > 0) {
    warnings.push(
      `no registry can rebuild ${exposed} of the templates and snapshots: \`backup --irreplaceable\` saves their files`,
    );
  }
  const { left_out, notes } = listLeftOut(backup);
  const whole = { ...summary, warnings, missing, missing_volumes: missingVolumes, left_out };
  io.out(flags.json ? json(whole) : lines(Object.entries(summary)));
  io.err(lines(warnings.map((warning) => ["warning", warning])));
  io.err(lines(notes.map((note) => ["note", note])));
  if (missing.length + missingVolumes.length === 0) return;
  io.err(lines(missing.map(({ template_id, reason }) => ["missing", `${template_id}: ${reason}`])));
  io.err(
    lines(
      missingVolumes.map(({ name, node_id, reason }) => [
        "missing",
        `volume ${name} of ${node_id}: ${reason}`,
      ]),
    ),
  );
  const lacking = [
    ...(missing.length > 0
      ? [`the files of ${missing.length} of its templates and snapshots`]
      : []),
    ...(missingVolumes.length > 0 ? [`${missingVolumes.length} of the volumes`] : []),
  ];
  throw new AppError(
    "artifact_source_missing",
    `the backup can be restored, but lacks ${lacking.join(", and ")}`,
  );
}

/** Verifies a backup, and prints its summary, its settings or its key. */
export async function inspectBackup(
  io: CliIo,
  input: Readable,
  flags: { readonly json?: true; readonly settings?: true; readonly bucketKey?: true },
): Promise<void> {
  const backup = await readBackup(addAbortSignal(io.interrupted, input));
  if (flags.bucketKey) {
    const { bucket_key } = backup.header;
    if (bucket_key === undefined) throw new AppError("not_found", "the backup has no bucket key");
    return io.out(flags.json ? json({ bucket_key }) : `${bucket_key}\n`);
  }
  if (!flags.settings) return showBackup(io, backup, flags);
  io.out((flags.json ? json : stringify)(backup.header.settings));
}
