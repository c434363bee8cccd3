/** Keeps the root filesystems of templates and snapshots in the bucket. */
import {
  restoredArtifact,
  type ArtifactRecord,
  type ArtifactStore,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Provenances } from "../artifacts/provenance.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { BucketFiles } from "./bucket-files.ts";
import type { Entries } from "./entries.ts";
import { keptForBackups, type BucketItem, type ItemSource } from "./items.ts";
import type { BucketEntry } from "./layout.ts";

export interface ImageDeps extends NodeDeps<"catalog" | "records"> {
  readonly store: Pick<ArtifactStore, "manifest" | "readChunks">;
  readonly provenances: Pick<Provenances, "assertValid">;
  readonly entries: Entries;
  readonly files: BucketFiles;
  readonly graceMs: number;
}

/** The image's name without its tag and digest. */
const repositoryOf = ({ source_image_ref }: ArtifactRecord): string =>
  source_image_ref.replace(/(:[^/@]*)?(@.*)?$/, "");

export class BucketImages implements ItemSource {
  readonly kind = "image";
  readonly #deps: ImageDeps;

  constructor(deps: ImageDeps) {
    this.#deps = deps;
  }

  list(): BucketItem[] {
    const { records, files } = this.#deps;
    const users = new Map<string, { first: TemplateRecord; artifacts: Set<ArtifactRecord> }>();
    for (const template of records.list("template")) {
      const artifact = records.get("artifact", template.artifact_id ?? "");
      if (!artifact || artifact.digest === "" || template.artifact_released === true) continue;
      // No node could upload a dropped image.
      if (template.image_dropped === true && !files.isIntact(artifact.digest)) continue;
      const known = users.get(artifact.digest) ?? { first: template, artifacts: new Set() };
      users.set(artifact.digest, known);
      known.artifacts.add(artifact);
    }
    return [...users].map(([digest, { first, artifacts }]) =>
      this.#item(digest, first, [...artifacts]),
    );
  }

  findUnused = async (entries: readonly BucketEntry[]) =>
    keptForBackups(this.list(), entries, this.#deps.graceMs);

  /**
   * Makes an artifact READY that has failed or is missing, if the bucket has its file.
   * @returns whether it is READY
   * @throws AppError provenance_invalid, no_quorum
   */
  async restore(saved: ArtifactRecord): Promise<boolean> {
    const { records, files, provenances } = this.#deps;
    const isLost = (current: ArtifactRecord | undefined) =>
      current === undefined || current.status === "FAILED";
    let artifact = records.get("artifact", saved.artifact_id);
    if (isLost(artifact) && saved.digest !== "" && files.isIntact(saved.digest)) {
      if (saved.provenance !== undefined) await provenances.assertValid(saved);
      artifact = await records.update("artifact", saved.artifact_id, (current) =>
        isLost(current)
          ? { ...restoredArtifact(saved), status: "READY", last_error: "" }
          : undefined,
      );
    }
    return artifact?.status === "READY" && artifact.digest === saved.digest;
  }

  #item(digest: string, user: TemplateRecord, artifacts: readonly ArtifactRecord[]): BucketItem {
    const { catalog, store, entries } = this.#deps;
    const key = { kind: this.kind, subject: digest, version: "" } as const;
    return {
      kind: key.kind,
      subject: digest,
      version: key.version,
      id: user.template_id,
      project: user.project,
      digests: [digest],
      holders: () =>
        artifacts
          .flatMap(({ artifact_id }) => [...catalog.list("holding", { id: artifact_id })])
          .filter(({ value }) => value?.complete === true && value.digest === digest)
          .map(({ owner }) => owner),
      upload: (signal) => {
        const file = {
          digest,
          similar: [
            ...new Set([this.#findRelated(artifacts), this.#findSimilar(artifacts)]),
          ].flatMap((digest) => digest ?? []),
          manifest: () => store.manifest(digest),
          read: async (indexes: readonly number[]) =>
            Buffer.concat(await store.readChunks(digest, indexes)),
        };
        return entries.write(key, [file], signal);
      },
    };
  }

  /** The image in the bucket that has the most bytes in common parts, such as a base. */
  #findRelated(artifacts: readonly ArtifactRecord[]): string | undefined {
    const { records, files } = this.#deps;
    const keys = new Set(artifacts.flatMap(({ parts = [] }) => parts.map(({ key }) => key)));
    let best = { digest: undefined as string | undefined, bytes: 0 };
    for (const { digest, parts = [] } of keys.size === 0 ? [] : records.list("artifact")) {
      const bytes = parts.reduce((sum, part) => sum + (keys.has(part.key) ? part.bytes : 0), 0);
      if (bytes > best.bytes && files.isIntact(digest)) best = { digest, bytes };
    }
    return best.digest;
  }

  /** The newest other version of the image in the bucket. */
  #findSimilar(artifacts: readonly ArtifactRecord[]): string | undefined {
    const { records, files } = this.#deps;
    const repositories = new Set(artifacts.map(repositoryOf));
    return [...records.list("artifact")]
      .filter((other) => other.source_image_ref !== "" && repositories.has(repositoryOf(other)))
      .sort((a, b) => b.created_at.localeCompare(a.created_at))
      .find(({ digest }) => files.isIntact(digest))?.digest;
  }
}
