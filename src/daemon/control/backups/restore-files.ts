/** Keeps a backup's files in the scratch folder while it is read, and puts them in place after. */
import {
  ROOTFS_FILE,
  portableArtifact,
  type ArtifactRecord,
  type BundleManifest,
  type Folders,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { adoptArtifact } from "../bundles/adopt.ts";
import { assertRunnable, installSnapshot, type ImportDeps } from "../bundles/imports.ts";
import { ScratchFiles, type StagedFile } from "../bundles/scratch.ts";
import type { Reservation } from "../disk/space.ts";
import type { OnFile } from "./read.ts";

export interface FileDeps extends Omit<
  ImportDeps,
  "members" | "signer" | "jobLog" | "jobDeadlineMs"
> {
  readonly folders: Pick<Folders, "link" | "remove">;
}

export class RestoredFiles {
  readonly #deps: FileDeps;
  readonly #scratches: ScratchFiles[] = [];
  /** Root filesystems by digest, and the other files by the id of their snapshot. */
  readonly #staged = new Map<string, readonly StagedFile[]>();
  /** Only one file is open at a time, because a backup may have thousands. */
  #open:
    | { readonly key: string; readonly scratch: ScratchFiles; readonly reservation: Reservation }
    | undefined;

  constructor(deps: FileDeps) {
    this.#deps = deps;
  }

  readonly begin: OnFile = async (manifest, file, chunks) => {
    const { store, random, space } = this.#deps;
    await this.finish();
    const reservation = await space.reserve(file.stored_bytes, "import");
    const scratch = new ScratchFiles(store, random.uuid());
    const key = file.name === ROOTFS_FILE ? file.digest : manifest.template.template_id;
    this.#scratches.push(scratch);
    this.#open = { key, scratch, reservation };
    return scratch.begin(file, chunks, (bytes) => reservation.wrote(bytes));
  };

  /** Flushes and closes the most recently opened file. */
  async finish(): Promise<void> {
    if (this.#open === undefined) return;
    const { key, scratch, reservation } = this.#open;
    this.#staged.set(key, [...(this.#staged.get(key) ?? []), ...(await scratch.finish())]);
    this.#open = undefined;
    reservation.release();
  }

  /**
   * Makes the artifact READY on this node, if the backup has its bytes.
   * @throws AppError provenance_invalid, and as `adoptArtifact`
   */
  async installArtifact(artifact: ArtifactRecord): Promise<void> {
    const { folders, provenances } = this.#deps;
    const [staged] = this.#staged.get(artifact.digest) ?? [];
    if (staged === undefined) return;
    await provenances.assertValid(artifact);
    // The store takes the file away, and other artifacts may have the same bytes.
    const path = `${staged.path}.link`;
    await folders.link(staged.path, path);
    try {
      await adoptArtifact(
        this.#deps,
        portableArtifact(artifact),
        { ...staged, path },
        artifact.parts,
      );
    } finally {
      await folders.remove(path);
    }
  }

  /** Makes the snapshot READY on this node. @throws AppError driver_unavailable, snapshot_failed */
  async installSnapshot(record: TemplateRecord, manifest: BundleManifest): Promise<void> {
    const { records, replicas, nodes, driver } = this.#deps;
    const { template_id: id } = record;
    assertRunnable(manifest, driver);
    // The files that were published for deliveries are lost as well.
    const here = ({ frozen: _lost, ...known }: TemplateRecord): TemplateRecord => ({
      ...known,
      status: "READY",
      last_error: "",
      desired_nodes: [nodes.self],
      distribution_scope: [nodes.self],
    });
    const make = () => installSnapshot(this.#deps, id, manifest, this.#staged.get(id) ?? []);
    await replicas.take(here(record), make, async () => {
      await records.update("template", id, (current) =>
        current === undefined || current.status === "DELETING" ? undefined : here(current),
      );
    });
  }

  /** Removes the files that were not put in place. */
  async drop(): Promise<void> {
    this.#open?.reservation.release();
    // The last file may still be open, and a failing disk ends the loop early.
    for (const scratch of this.#scratches.toReversed()) await scratch.drop();
  }
}
