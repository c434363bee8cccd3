/**
 * Keeps a backup's volumes in the scratch folder while it is read, and creates them on this node
 * after. No existing volume is changed.
 */
import {
  AppError,
  type Restored,
  type RuntimeDriver,
  type VolumeInfo,
  type VolumeTrouble,
  assertCapability,
  errorText,
  isAppError,
  timestampNow,
  volumeKey,
  withoutFields,
} from "../../../domain/index.ts";
import { NOWHERE } from "../bundles/read.ts";
import { ScratchFiles } from "../bundles/scratch.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Reservation, Space } from "../disk/space.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import type { OnVolume } from "./read-volume.ts";
import type { SavedVolume } from "./volume-format.ts";

export interface RestoredVolumeDeps extends NodeDeps<"clock" | "random" | "store" | "records"> {
  readonly volumes: Volumes;
  readonly space: Pick<Space, "reserve">;
  readonly inventory: Pick<Inventory, "updateVolume">;
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities">;
  /** Searches all nodes, and the copies of lost volumes. @throws AppError volume_not_found */
  readonly findVolume: (key: string) => Promise<VolumeInfo>;
  /** Runs the work if no node has such a volume. @throws AppError volume_already_exists */
  readonly claimVolume: <T>(key: string, work: () => Promise<T>) => Promise<T>;
}

interface Staged {
  /** One for each layer, because only one file is open at a time. */
  readonly scratches: ScratchFiles[];
  readonly paths: string[];
  /** Why the layers were not kept. */
  readonly refusal?: unknown;
}

export class RestoredVolumes {
  readonly #deps: RestoredVolumeDeps;
  readonly #staged = new Map<SavedVolume, Staged>();
  #reservation: Reservation | undefined;
  #open: { readonly scratch: ScratchFiles; readonly paths: string[] } | undefined;

  constructor(deps: RestoredVolumeDeps) {
    this.#deps = deps;
  }

  /** A volume that does not fit is passed over, so that a restore on another node can take it. */
  readonly begin: OnVolume = async (saved) => {
    const { space, store, random, driver } = this.#deps;
    await this.finish();
    const staged: Staged = { scratches: [], paths: [] };
    try {
      await this.#assertAbsent(volumeKey(saved.volume));
      assertCapability(driver, "volumes");
      const bytes = saved.layers.reduce((sum, { stored_bytes }) => sum + stored_bytes, 0);
      this.#reservation = await space.reserve(bytes, "import");
    } catch (refusal) {
      if (!isAppError(refusal)) throw refusal;
      this.#staged.set(saved, { ...staged, refusal });
      return async () => NOWHERE;
    }
    this.#staged.set(saved, staged);
    return async (file, chunks) => {
      await this.#closeFile();
      const scratch = new ScratchFiles(store, random.uuid());
      staged.scratches.push(scratch);
      this.#open = { scratch, paths: staged.paths };
      return scratch.begin(file, chunks, (bytes) => this.#reservation?.wrote(bytes));
    };
  };

  async #closeFile(): Promise<void> {
    const { scratch, paths } = this.#open ?? {};
    this.#open = undefined;
    paths?.push(...((await scratch?.finish()) ?? []).map(({ path }) => path));
  }

  /** Flushes and closes the most recent volume. */
  async finish(): Promise<void> {
    await this.#closeFile();
    this.#reservation?.release();
  }

  /** @throws AppError volume_already_exists; peer_unreachable if nothing tells that it still exists */
  async #assertAbsent(key: string): Promise<void> {
    const found = await this.#deps.findVolume(key).catch((error: unknown) => {
      if (isAppError(error, "name_ambiguous")) throw new AppError("volume_already_exists");
      if (!isAppError(error, "volume_not_found")) throw error;
    });
    if (found === undefined) return;
    if (found.unreachable !== true || found.checkpoint !== undefined)
      throw new AppError("volume_already_exists");
    const text = `it is on ${found.node_id}, which does not respond: if that node is lost, \`cluster remove\` it`;
    throw new AppError("peer_unreachable", text);
  }

  /** Asks for no quota: a project that was over its limit must not lose its data. */
  async #install(saved: SavedVolume, { paths }: Staged): Promise<void> {
    const { volumes, inventory, records, claimVolume, clock } = this.#deps;
    // The cluster may remember the owner of the saved volume, which it knows by its creation.
    const volume = {
      ...withoutFields(saved.volume, "move_count"),
      created_at: timestampNow(clock),
    };
    const { project } = volume;
    if (project !== undefined && records.get("project", project) === undefined)
      throw new AppError("project_not_found", `its project ${project} does not exist`);
    // The bucket may have brought a later state back meanwhile.
    await this.#assertAbsent(volumeKey(volume));
    const images = saved.images.map((indexes) =>
      indexes.map((index, depth) => ({
        name: `layer-${depth}`,
        path: paths[index] ?? "",
        digest: saved.layers[index]?.digest ?? "",
      })),
    );
    await claimVolume(volumeKey(volume), async () => {
      await volumes.createFromLayers(volume, images);
      await inventory.updateVolume(volume, true);
    });
    volumes.copies.of(volume)?.saveSoon(volume);
  }

  /** @param all those that the verified backup has whole */
  async install(
    all: readonly SavedVolume[],
    warnings: string[],
  ): Promise<Pick<Restored, "volumes" | "failed_volumes">> {
    const [kept, failed]: [string[], VolumeTrouble[]] = [[], []];
    for (const saved of all) {
      const name = volumeKey(saved.volume);
      const staged = this.#staged.get(saved) ?? { scratches: [], paths: [] };
      const refusal =
        staged.refusal ?? (await this.#install(saved, staged).catch((error: unknown) => error));
      if (isAppError(refusal, "volume_already_exists")) kept.push(name);
      else if (refusal !== undefined)
        failed.push({ name, node_id: saved.node_id, reason: errorText(refusal) });
      // On another disk, the volume has got copies of these files.
      for (const scratch of staged.scratches) await scratch.drop();
    }
    if (kept.length > 0)
      warnings.push(`these volumes exist, and keep their present files: ${kept.join(", ")}`);
    return { volumes: all.length - kept.length - failed.length, failed_volumes: failed };
  }

  /** Removes the files that were not put in place. */
  async drop(): Promise<void> {
    this.#reservation?.release();
    const all = [...this.#staged.values()].flatMap(({ scratches }) => scratches);
    // The last file may still be open, and a failing disk ends the loop early.
    for (const scratch of all.toReversed()) await scratch.drop();
  }
}
