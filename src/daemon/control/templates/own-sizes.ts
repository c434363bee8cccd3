/** Finds out how much space the deletion of an on-demand template would free. */
import {
  CLUSTER,
  qualifiedName,
  sumParts,
  toPartedImage,
  type ArtifactRecord,
  type ArtifactStore,
  type Catalog,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { KeyIndex, followKind } from "../records/key-index.ts";

type SizeStore = Pick<ArtifactStore, "diskBytes">;

/** A booted template also keeps the chunks that it shares with an on-demand template. */
const keepsImage = (template: TemplateRecord | undefined): template is TemplateRecord =>
  template?.kind === "template" && template.artifact_released !== true;

export class OwnSizes {
  readonly #catalog: Catalog;
  readonly #store: SizeStore;
  /** Templates by their owner and each part or digest of their image. */
  readonly #byPart: KeyIndex;

  constructor(catalog: Catalog, store: SizeStore) {
    this.#catalog = catalog;
    this.#store = store;
    const templates = followKind(catalog, "template");
    const find = (id: string) => {
      const template = catalog.get(CLUSTER, "template", id)?.value;
      return keepsImage(template) ? template : undefined;
    };
    const byArtifact = new KeyIndex(catalog, {
      ...templates,
      listKeys: (id) => [find(id)?.artifact_id ?? []].flat(),
    });
    this.#byPart = new KeyIndex(catalog, {
      ...templates,
      listChanged: (entry) =>
        entry.kind === "artifact" ? byArtifact.get(entry.id) : templates.listChanged(entry),
      listKeys: (id) => {
        const template = find(id);
        const artifact = this.#findArtifact(template);
        if (artifact === undefined) return [];
        const keys = [artifact.digest, ...toPartedImage(artifact).parts.map(({ key }) => key)];
        return keys.map((key) => qualifiedName(template?.project, key));
      },
    });
  }

  /**
   * A project's template is compared only with that project's templates. Only the operator's are
   * measured, on their holders.
   */
  find(template: TemplateRecord): number | undefined {
    const isListed = template.on_demand === true && keepsImage(template);
    const artifact = isListed ? this.#findArtifact(template) : undefined;
    if (artifact === undefined) return undefined;
    const isOwn = (key: string) => this.#byPart.get(qualifiedName(template.project, key)).size <= 1;
    const { digest } = artifact;
    if (!isOwn(digest)) return 0;
    const measured = template.project === undefined ? this.#store.diskBytes(digest) : undefined;
    // The packs also have the filesystem's metadata, which the size of its files leaves out.
    return Math.min(artifact.data_bytes, measured ?? sumParts(toPartedImage(artifact), isOwn));
  }

  #findArtifact(template: TemplateRecord | undefined): ArtifactRecord | undefined {
    const artifact = this.#catalog.get(CLUSTER, "artifact", template?.artifact_id ?? "")?.value;
    return artifact?.digest === "" ? undefined : artifact;
  }
}
