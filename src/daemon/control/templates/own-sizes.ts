/** Finds out how much space the deletion of an on-demand template would free. */
import {
  defineIndex,
  TEMPLATES_BY_ARTIFACT,
  CLUSTER,
  qualifiedName,
  sumParts,
  toPartedImage,
  type ArtifactRecord,
  type ArtifactStore,
  type Catalog,
  type TemplateRecord,
} from "../../../domain/index.ts";

type SizeStore = Pick<ArtifactStore, "diskBytes">;

/** A booted template also keeps the chunks that it shares with an on-demand template. */
const keepsImage = (template: TemplateRecord): boolean =>
  template.kind === "template" && template.artifact_released !== true;

function findArtifact(
  catalog: Pick<Catalog, "get">,
  template: TemplateRecord,
): ArtifactRecord | undefined {
  const artifact = catalog.get(CLUSTER, "artifact", template.artifact_id ?? "")?.value;
  return artifact?.digest === "" ? undefined : artifact;
}

/** Templates by their owner and each part or digest of their image. */
const TEMPLATES_BY_PART = defineIndex(
  "template",
  (template, { catalog }) => {
    const artifact = keepsImage(template) ? findArtifact(catalog, template) : undefined;
    if (artifact === undefined) return [];
    const keys = [artifact.digest, ...toPartedImage(artifact).parts.map(({ key }) => key)];
    return keys.map((key) => qualifiedName(template.project, key));
  },
  { follows: { kind: "artifact", by: TEMPLATES_BY_ARTIFACT } },
);

export class OwnSizes {
  readonly #catalog: Catalog;
  readonly #store: SizeStore;

  constructor(catalog: Catalog, store: SizeStore) {
    this.#catalog = catalog;
    this.#store = store;
  }

  /**
   * A project's template is compared only with that project's templates. Only the operator's are
   * measured, on their holders.
   */
  find(template: TemplateRecord): number | undefined {
    const isListed = template.on_demand === true && keepsImage(template);
    const artifact = isListed ? findArtifact(this.#catalog, template) : undefined;
    if (artifact === undefined) return undefined;
    const users = this.#catalog.index(TEMPLATES_BY_PART);
    const isOwn = (key: string) => users.count(qualifiedName(template.project, key)) <= 1;
    const { digest } = artifact;
    if (!isOwn(digest)) return 0;
    const measured = template.project === undefined ? this.#store.diskBytes(digest) : undefined;
    // The packs also have the filesystem's metadata, which the size of its files leaves out.
    return Math.min(artifact.data_bytes, measured ?? sumParts(toPartedImage(artifact), isOwn));
  }
}
