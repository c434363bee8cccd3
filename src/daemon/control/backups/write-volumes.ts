/** Adds volumes to a backup. One that cannot be had is named, and the others are still written. */
import {
  AppError,
  type Clock,
  type VolumeInfo,
  type VolumeTrouble,
  errorText,
  isAppError,
  volumeKey,
} from "../../../domain/index.ts";
import { BundleInput } from "../bundles/input.ts";
import { Members } from "../bundles/read.ts";
import { member } from "../bundles/write.ts";
import { copyFile } from "./copy-file.ts";
import { checked } from "./format.ts";
import type { OpenVolume } from "./volume-exports.ts";
import {
  ABANDONED,
  VOLUME,
  VOLUME_TEXT_BYTES,
  type VolumeExport,
  listLayerFiles,
  savedVolumeSchema,
} from "./volume-format.ts";

type ListedVolume = Pick<VolumeInfo, "name" | "project" | "node_id" | "unreachable" | "copies">;

export interface VolumeSource {
  readonly items: readonly ListedVolume[];
  readonly open: OpenVolume;
  /** @throws AppError volume_not_found */
  readonly find: (key: string) => Promise<ListedVolume>;
  readonly clock: Pick<Clock, "sleep">;
  readonly signal?: AbortSignal | undefined;
}

/** Outlasts a sandbox's start, a snapshot, and the move of a small volume. */
const RETRY = { times: 60, pauseMs: 1_000 };
const PASSING = ["volume_busy", "move_in_progress", "volume_not_found", "sandbox_not_found"];

/** Follows a volume that moves. Undefined if it has been deleted since it was listed. */
async function openVolume(
  { open, find, clock, signal }: VolumeSource,
  listed: ListedVolume,
): Promise<VolumeExport | undefined> {
  const key = volumeKey(listed);
  for (let [volume, attempt] = [listed, 1]; ; attempt++) {
    if (volume.unreachable === true) {
      const advice = volume.copies === undefined ? "" : "; `volume recover` takes its copy";
      throw new AppError("peer_unreachable", `its node does not respond${advice}`);
    }
    try {
      return await open(volume.node_id, key, signal);
    } catch (error) {
      if (!isAppError(error) || !PASSING.includes(error.code) || attempt === RETRY.times)
        throw error;
    }
    await clock.sleep(RETRY.pauseMs, signal && { signal });
    try {
      volume = await find(key);
    } catch (error) {
      if (isAppError(error, "volume_not_found")) return undefined;
      throw error;
    }
  }
}

/** Yields only whole members, so that `ABANDONED` can follow at any point. */
async function* writeVolume({ manifest, body }: VolumeExport): AsyncGenerator<Uint8Array> {
  const input = new BundleInput(body, () => undefined);
  const members = new Members(input);
  let hasBegun = false;
  try {
    const text = Buffer.from(`${JSON.stringify(checked(savedVolumeSchema, manifest, VOLUME))}\n`);
    if (text.length > VOLUME_TEXT_BYTES) throw new Error("its description is too large");
    yield* member(VOLUME, text);
    hasBegun = true;
    for (const [index, file] of listLayerFiles(manifest).entries())
      yield* copyFile(members, index, file);
  } catch (error) {
    if (hasBegun) yield* member(ABANDONED, Buffer.from("\n"));
    throw error;
  } finally {
    await input.close().catch(() => undefined);
  }
}

/** @param missing gets each volume that the backup lacks */
export async function* writeVolumes(
  source: VolumeSource,
  missing: VolumeTrouble[],
): AsyncGenerator<Uint8Array> {
  /** The node of each name that the backup has. A split cluster may have given a name twice. */
  const written = new Map<string, string>();
  for (const listed of source.items) {
    const key = volumeKey(listed);
    try {
      if (written.has(key)) throw new Error(`the backup has the ${key} of ${written.get(key)}`);
      const opened = await openVolume(source, listed);
      if (opened === undefined) continue;
      yield* writeVolume(opened);
      written.set(key, opened.manifest.node_id);
    } catch (error) {
      source.signal?.throwIfAborted();
      missing.push({ name: key, node_id: listed.node_id, reason: errorText(error).slice(0, 500) });
    }
  }
}
