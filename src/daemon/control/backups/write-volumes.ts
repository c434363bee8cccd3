/** Adds volumes to a backup. One that cannot be had is named, and the others are still written. */
import {
  AppError,
  type VolumeInfo,
  type VolumeTrouble,
  errorText,
  isAppError,
  volumeKey,
} from "../../../domain/index.ts";
import { BundleInput } from "../bundles/input.ts";
import { Members } from "../bundles/read.ts";
import { member } from "../bundles/write.ts";
import { copyFiles } from "./copy-file.ts";
import { openFollowing, type Waiting } from "./follow.ts";
import { checked } from "./format.ts";
import type { OpenVolume } from "./volume-exports.ts";
import {
  VOLUME,
  VOLUME_TEXT_BYTES,
  type SavedVolume,
  type VolumeExport,
  listLayerFiles,
  savedVolumeSchema,
} from "./volume-format.ts";

type ListedVolume = Pick<VolumeInfo, "name" | "project" | "node_id" | "unreachable" | "copies">;

export interface VolumeSource extends Waiting {
  readonly items: readonly ListedVolume[];
  readonly open: OpenVolume;
  /** @throws AppError volume_not_found */
  readonly find: (key: string) => Promise<ListedVolume>;
}

function openVolume(source: VolumeSource, listed: ListedVolume): Promise<VolumeExport | undefined> {
  const key = volumeKey(listed);
  const open = async ({ node_id, unreachable, copies }: ListedVolume) => {
    if (unreachable !== true) return source.open(node_id, key, source.signal);
    const advice = copies === undefined ? "" : "; `volume recover` takes its copy";
    throw new AppError("peer_unreachable", `its node does not respond${advice}`);
  };
  const find = () =>
    source.find(key).catch((error: unknown) => {
      if (isAppError(error, "volume_not_found")) return undefined;
      throw error;
    });
  return openFollowing(source, listed, open, find);
}

/** @param layers the members of the volume's layers */
export async function* writeVolume(
  saved: SavedVolume,
  layers: Members,
): AsyncGenerator<Uint8Array> {
  const text = Buffer.from(`${JSON.stringify(checked(savedVolumeSchema, saved, VOLUME))}\n`);
  if (text.length > VOLUME_TEXT_BYTES) throw new Error("its description is too large");
  yield* member(VOLUME, text);
  yield* copyFiles(layers, listLayerFiles(saved));
}

/**
 * @param withSandboxes the node of each volume that the backup has already, by its qualified name
 * @param missing gets each volume that the backup lacks
 */
export async function* writeVolumes(
  source: VolumeSource,
  withSandboxes: ReadonlyMap<string, string>,
  missing: VolumeTrouble[],
): AsyncGenerator<Uint8Array> {
  /** A split cluster may have given a name twice. */
  const written = new Map(withSandboxes);
  const times = new Map<string, number>();
  for (const key of source.items.map(volumeKey)) times.set(key, (times.get(key) ?? 0) + 1);
  for (const listed of source.items) {
    const key = volumeKey(listed);
    // A volume may have moved with its sandbox since it was listed.
    const node = withSandboxes.get(key);
    if (node === listed.node_id || (node !== undefined && times.get(key) === 1)) continue;
    try {
      if (written.has(key)) throw new Error(`the backup has the ${key} of ${written.get(key)}`);
      const opened = await openVolume(source, listed);
      if (opened === undefined) continue;
      const input = new BundleInput(opened.body, () => undefined);
      try {
        yield* writeVolume(opened.manifest, new Members(input));
      } finally {
        await input.close().catch(() => undefined);
      }
      written.set(key, opened.manifest.node_id);
    } catch (error) {
      source.signal?.throwIfAborted();
      missing.push({ name: key, node_id: listed.node_id, reason: errorText(error).slice(0, 500) });
    }
  }
}
