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
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import { OwnFiles, type OwnFileDeps } from "./own-files.ts";
import { listLayerFiles, type SavedVolume } from "./volume-format.ts";

export interface RestoredVolumeDeps extends OwnFileDeps, NodeDeps<"clock" | "records"> {
  readonly volumes: Volumes;
  readonly inventory: Pick<Inventory, "updateVolume">;
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities">;
  /** Searches all nodes, and the copies of lost volumes. @throws AppError volume_not_found */
  readonly findVolume: (key: string) => Promise<VolumeInfo>;
  /** Runs the work if no node has such a volume. @throws AppError volume_already_exists */
  readonly claimVolume: <T>(key: string, work: () => Promise<T>) => Promise<T>;
}

export class RestoredVolumes {
  readonly #deps: RestoredVolumeDeps;
  readonly #files: OwnFiles<SavedVolume>;
  /** By qualified name. Lacks the volumes that the cluster had already. */
  readonly #outcomes = new Map<string, SavedVolume | "failed">();
  readonly #releases: (() => void)[] = [];

  constructor(deps: RestoredVolumeDeps) {
    this.#deps = deps;
    this.#files = new OwnFiles(deps);
  }

  begin = (saved: SavedVolume) =>
    this.#files.begin(
      saved,
      listLayerFiles(saved).map((file) => ({ ...file, is_layer: true })),
      async () => {
        await this.#assertAbsent(volumeKey(saved.volume));
        assertCapability(this.#deps.driver, "volumes");
      },
    );
  finish = (): Promise<void> => this.#files.finish();
  findOutcome = (key: string) => this.#outcomes.get(key);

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
  async #install(saved: SavedVolume, paths: readonly string[]): Promise<void> {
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
      // Nothing may change the volume until the restored sandboxes have their disks again.
      const release = volumes.hold([volumeKey(volume)], "restored");
      this.#releases.push(() => {
        release();
        volumes.copies.of(volume)?.saveSoon(volume);
      });
      await inventory.updateVolume(volume, true);
    });
  }

  /** @param all those that the verified backup has whole */
  async install(
    all: readonly SavedVolume[],
    warnings: string[],
  ): Promise<Pick<Restored, "volumes" | "failed_volumes">> {
    const [kept, failed]: [string[], VolumeTrouble[]] = [[], []];
    for (const saved of all) {
      const name = volumeKey(saved.volume);
      try {
        await this.#files.use(saved, (paths) => this.#install(saved, paths));
        this.#outcomes.set(name, saved);
      } catch (error) {
        if (isAppError(error, "volume_already_exists")) kept.push(name);
        else {
          failed.push({ name, node_id: saved.node_id, reason: errorText(error) });
          this.#outcomes.set(name, "failed");
        }
      }
    }
    if (kept.length > 0)
      warnings.push(`these volumes exist, and keep their present files: ${kept.join(", ")}`);
    return { volumes: all.length - kept.length - failed.length, failed_volumes: failed };
  }

  /** Lets others use the new volumes, and removes the files that were not put in place. */
  async drop(): Promise<void> {
    for (const release of this.#releases.splice(0)) release();
    await this.#files.drop();
  }
}
