/** Adds sandboxes to a backup. One that cannot be had is named, and the others are still written. */
import {
  AppError,
  errorText,
  originSnapshotId,
  qualifiedName,
  toSandboxTrouble,
  volumeKey,
  type BackupRecords,
  type SandboxInfo,
  type SandboxTrouble,
} from "../../../domain/index.ts";
import { BundleInput } from "../bundles/input.ts";
import { Members } from "../bundles/read.ts";
import { member } from "../bundles/write.ts";
import { copyFiles } from "./copy-file.ts";
import { openFollowing, type Waiting } from "./follow.ts";
import { TEXT_BYTES, checked } from "./format.ts";
import type { OpenSandbox, SandboxBackup } from "./sandbox-exports.ts";
import { SANDBOX, savedSandboxSchema } from "./sandbox-format.ts";
import type { FileWriter } from "./write-files.ts";
import { writeVolume } from "./write-volumes.ts";

export interface SandboxSource extends Waiting {
  readonly items: readonly SandboxInfo[];
  readonly open: OpenSandbox;
  /** Undefined if the sandbox is gone, or is going to delete itself. */
  readonly find: (sandboxId: string) => Promise<SandboxInfo | undefined>;
}

interface Target {
  readonly records: Pick<BackupRecords, "template" | "artifact">;
  readonly files: FileWriter;
  /** Gets the node of each volume that comes with a sandbox. Absent in a backup without volumes. */
  readonly volumes: Map<string, string> | undefined;
  /** Gets each sandbox that the backup lacks. */
  readonly missing: SandboxTrouble[];
}

function openSandbox(source: SandboxSource, listed: SandboxInfo, target: Target) {
  const { records, files, volumes } = target;
  const { sandbox_id } = listed;
  const open = async (info: SandboxInfo) => {
    if (info.unreachable === true)
      throw new AppError("peer_unreachable", info.note ?? "its node does not respond");
    const { artifact_id = "" } = records.template.get(originSnapshotId(info)) ?? {};
    const { digest = "" } = records.artifact.get(artifact_id) ?? {};
    const known_volumes = (info.volumes ?? [])
      .map(({ name }) => qualifiedName(info.project, name))
      .filter((key) => volumes?.has(key) ?? true);
    const known_image = files.hasFile(digest) ? digest : undefined;
    return source.open(info.node_id, { sandbox_id, known_image, known_volumes }, source.signal);
  };
  return openFollowing(source, listed, open, () => source.find(sandbox_id));
}

/** @throws if a restore would refuse the sandbox */
function describe({ manifest: { sandbox } }: SandboxBackup, { records }: Target): Buffer {
  const origin = originSnapshotId(sandbox.row.info);
  if (!records.template.has(origin)) throw new Error(`the backup lacks its template ${origin}`);
  const text = Buffer.from(`${JSON.stringify(checked(savedSandboxSchema, sandbox, SANDBOX))}\n`);
  if (text.length > TEXT_BYTES) throw new Error("its description is too large");
  return text;
}

/** A volume that is not written here is written later by itself, or is reported then. */
async function* writeOwnVolumes(
  { manifest }: SandboxBackup,
  members: Members,
  written: Target["volumes"],
): AsyncGenerator<Uint8Array> {
  if (written === undefined) return;
  try {
    for (const saved of manifest.volumes) {
      yield* writeVolume(saved, members);
      written.set(volumeKey(saved.volume), saved.node_id);
    }
  } catch {
    return;
  }
}

/** @throws errors of a shared file that has begun, on which later files may depend */
export async function* writeSandboxes(
  source: SandboxSource,
  target: Target,
): AsyncGenerator<Uint8Array> {
  for (const listed of source.items) {
    let opened: SandboxBackup | undefined;
    let isSharing = false;
    try {
      opened = await openSandbox(source, listed, target);
      if (opened === undefined) continue;
      const { shared_files, files } = opened.manifest.sandbox;
      yield* member(SANDBOX, describe(opened, target));
      isSharing = true;
      yield* target.files.writeShared(shared_files, opened.parts);
      isSharing = false;
      const members = new Members(new BundleInput(opened.body, () => undefined));
      yield* copyFiles(members, files);
      yield* writeOwnVolumes(opened, members, target.volumes);
    } catch (error) {
      source.signal?.throwIfAborted();
      if (isSharing) throw error;
      target.missing.push(toSandboxTrouble(listed, errorText(error).slice(0, 500)));
    } finally {
      await opened?.body.return?.().catch(() => undefined);
    }
  }
}
