/** Saves, verifies and describes the file of a backup. */
import { addAbortSignal, type Readable } from "node:stream";
import { stringify } from "smol-toml";
import {
  ACCEPT_MISSING_HEADER,
  AppError,
  BACKUP_VERSIONS,
  describeGaps,
  isInService,
  isIrreplaceable,
  listKeyFiles,
} from "../../domain/index.ts";
import { readBackup, type Backup } from "../../daemon/control/backups/read.ts";
import type { CliIo } from "../../client/api/io.ts";
import { writeOutput } from "../kit/output-file.ts";
import { json, lines } from "../kit/table.ts";
import { toLines } from "../../client/api/plain-text.ts";

/** Names the newest format that this command can verify. It judges the gaps itself, to keep the rest. */
export const HEADERS = {
  "x-backup-format": String(BACKUP_VERSIONS.withSandboxes),
  [ACCEPT_MISSING_HEADER.toLowerCase()]: "all",
};

interface Demands {
  /** The keys of secrets count as missing. */
  readonly keys: boolean;
  /** Anything that is missing fails the command. */
  readonly isComplete: boolean;
}

const listGaps = ({ gaps, records }: Backup, { keys }: Demands): string[] =>
  describeGaps(gaps, keys ? listKeyFiles(records.secret.values()) : []);

const fails = (backup: Backup, demands: Demands): boolean =>
  demands.isComplete && listGaps(backup, demands).length > 0;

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
export async function saveBackup(
  io: CliIo,
  download: Download,
  file: string,
  demands: Demands,
): Promise<Backup> {
  async function* copied(write: (bytes: Uint8Array) => Promise<void>) {
    for await (const bytes of received(io, download)) {
      await write(bytes);
      yield bytes;
    }
  }
  if (file === "-") return readBackup(copied((bytes) => io.write(bytes)));
  // The older file may have the last copy of what is missing now.
  const chooseName = (backup: Backup) => (fails(backup, demands) ? `${file}.incomplete` : file);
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
  const keys = listKeyFiles([...records.secret.values(), ...records.authority.values()]);
  // Null if the header does not say how many there were.
  const volumes = header.has_volumes ? 0 : (header.cluster_volumes ?? null);
  const notes = keys.map(
    (file) => `no backup has the key of secrets: keep a copy of ${file} of the data folder apart`,
  );
  if (volumes === null) notes.push("the backup has no volumes");
  else if (volumes > 0) notes.push(`the backup has no volumes, and the cluster has ${volumes}`);
  if (!header.has_sandboxes) notes.push("the backup has no sandboxes");
  return { left_out: { key_files: keys, volumes }, notes };
}

/** @throws AppError artifact_source_missing if the backup lacks requested files */
export function showBackup(
  io: CliIo,
  backup: Backup,
  flags: { readonly json?: true },
  demands: Demands,
): void {
  const { header, records, gaps } = backup;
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
    ...(header.has_volumes && { volumes: backup.volumes.length }),
    ...(header.has_sandboxes && { sandboxes: backup.sandboxes.length }),
  };
  const warnings = [...header.warnings];
  const exposed = all.filter((template) => {
    const artifact = records.artifact.get(template.artifact_id ?? "");
    return artifact !== undefined && isInService(template) && isIrreplaceable(template, artifact);
  }).length;
  if (files === "none" && exposed > 0) {
    warnings.push(
      `no registry can rebuild ${exposed} of the templates and snapshots: a backup without --records-only has their files`,
    );
  }
  const { left_out, notes } = listLeftOut(backup);
  const whole = { ...summary, warnings, ...gaps, left_out };
  io.out(flags.json ? json(whole) : lines(Object.entries(summary)));
  io.err(lines(warnings.map((warning) => ["warning", warning])));
  io.err(lines(notes.map((note) => ["note", note])));
  io.err(lines(listGaps(backup, demands).map((gap) => ["missing", gap])));
  if (fails(backup, demands)) throw toFailure(backup, demands);
}

function toFailure({ gaps, records }: Backup, { keys }: Demands): AppError {
  const counts: [number, string][] = [
    [gaps.missing.length, `the files of ${gaps.missing.length} of its templates and snapshots`],
    [gaps.missing_volumes.length, `${gaps.missing_volumes.length} of the volumes`],
    [gaps.missing_sandboxes.length, `${gaps.missing_sandboxes.length} of the sandboxes`],
    [gaps.missing_records.length, `${gaps.missing_records.length} of the records`],
    [keys ? records.secret.size : 0, "the key of its secrets"],
  ];
  const lacking = counts.flatMap(([count, what]) => (count > 0 ? what : []));
  const hint =
    describeGaps(gaps).length > 0
      ? "remove the causes, or accept the gaps with `backup --allow-incomplete`"
      : "keep a copy of secret-keys/ from a node's data folder, and add --without-secret-keys";
  const text = `the backup can be restored, but lacks ${lacking.join(", and ")}`;
  return new AppError("artifact_source_missing", text, { meta: { hint } });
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
  if (!flags.settings) return showBackup(io, backup, flags, { keys: false, isComplete: true });
  const { settings } = backup.header;
  io.out(flags.json ? json(settings) : toLines(stringify(settings)));
}
