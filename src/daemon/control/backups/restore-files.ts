/** Turns a backup's staged files into artifacts and snapshots of this node. */
import {
  AppError,
  ROOTFS_FILE,
  portableArtifact,
  type ArtifactRecord,
  type BundleManifest,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { adoptArtifact, type PublishImage } from "../bundles/adopt.ts";
import { assertRunnable, installSnapshot, type ImportDeps } from "../bundles/imports.ts";
import { NOWHERE } from "../bundles/read.ts";
import type { DiskMeter } from "../disk/meter.ts";
import type { ChunkOrigins } from "./chunk-origins.ts";
import type { Backup, OnFile } from "./read.ts";
import { StagedFiles, getManifest, type Staged, type StagingDeps } from "./staged-files.ts";

export type FileDeps = StagingDeps &
  Omit<ImportDeps, "members" | "signer" | "artifactHolds" | "jobLog" | "jobDeadlineMs"> & {
    readonly meter: DiskMeter;
  };

export class RestoredFiles {
  readonly #deps: FileDeps;
  readonly #files: StagedFiles;
  /** By digest; the files of a snapshot that has no layers by its id. */
  readonly #staged = new Map<string, readonly Staged[]>();
  /** The number of dropped images that the backup has, and that did not fit. */
  passedOver = 0;

  constructor(deps: FileDeps) {
    this.#deps = deps;
    this.#files = new StagedFiles(deps);
  }

  readonly begin: OnFile = async ({ id, record }, file, chunks, indexes) => {
    // Only dropped images follow a dropped image, and they may need its chunks.
    const fits = async () =>
      this.passedOver === 0 && this.#files.hasRoomFor(file, indexes, this.#deps.meter);
    if (record?.image_dropped === true && !(await fits())) {
      this.passedOver++;
      return NOWHERE;
    }
    const { staged, sink } = await this.#files.begin(file, chunks, indexes);
    const key = file.name === ROOTFS_FILE ? file.digest : id;
    this.#staged.set(key, [...(this.#staged.get(key) ?? []), staged]);
    return sink;
  };

  hasImage = (digest: string): boolean => this.#staged.has(digest);
  finish = (): Promise<void> => this.#files.finish();
  drop = (): Promise<void> => this.#files.drop();

  /** @param key a digest or a snapshot's id @throws as `StagedFiles.complete` */
  async #complete(key: string, origins: ChunkOrigins): Promise<readonly Staged[]> {
    const all = this.#staged.get(key) ?? [];
    for (const staged of all) await this.#files.complete(staged, origins);
    return all;
  }

  /** Returns the path of a file that came by its digest. @throws as `StagedFiles.complete` */
  async completeShared(digest: string, origins: ChunkOrigins): Promise<string> {
    const [staged] = await this.#complete(digest, origins);
    if (typeof staged?.place === "string") return staged.place;
    throw new AppError("backup_invalid", `the backup has no file ${digest}`);
  }

  /**
   * Makes the artifact READY on this node, if the backup has its bytes.
   * @throws AppError provenance_invalid, and as `#complete` and `adoptArtifact`
   */
  async installArtifact(artifact: ArtifactRecord, origins: ChunkOrigins): Promise<void> {
    const { folders, provenances, store } = this.#deps;
    const [staged] = await this.#complete(artifact.digest, origins);
    if (staged === undefined) return;
    await provenances.assertValid(artifact);
    const { place } = staged;
    const publish: PublishImage = async (sidecar) => {
      const manifest = getManifest(staged);
      if (typeof place !== "string") return place.packed.publish(manifest, sidecar);
      // The store takes the file away, and other artifacts may have the same bytes.
      const path = `${place}.link`;
      await folders.link(place, path);
      return store.publish(path, manifest, sidecar).finally(() => folders.remove(path));
    };
    await adoptArtifact(this.#deps, portableArtifact(artifact), publish, artifact.parts);
  }

  /** Makes the snapshot READY on this node. @throws AppError driver_unavailable, snapshot_failed */
  async installSnapshot(
    record: TemplateRecord,
    manifest: BundleManifest,
    { origins, layered }: Pick<Backup, "origins" | "layered">,
  ): Promise<void> {
    const { records, replicas, nodes, driver } = this.#deps;
    const { template_id: id } = record;
    assertRunnable(manifest, driver);
    const isLayered = layered.has(id);
    const files = (await this.#complete(id, origins)).flatMap(({ file, place }) =>
      typeof place === "string" ? { name: file.name, path: place } : [],
    );
    for (const { name, digest } of isLayered ? manifest.files.slice(1) : [])
      files.push({ name, path: await this.completeShared(digest, origins) });
    // The files that were published for deliveries are lost as well.
    const here = ({ frozen: _lost, ...known }: TemplateRecord): TemplateRecord => ({
      ...known,
      status: "READY",
      last_error: "",
      desired_nodes: [nodes.self],
      distribution_scope: [nodes.self],
    });
    const make = () => installSnapshot(this.#deps, id, manifest, files, { isLayered });
    await replicas.take(here(record), make, async () => {
      await records.update("template", id, (current) =>
        current === undefined || current.status === "DELETING" ? undefined : here(current),
      );
    });
  }
}
