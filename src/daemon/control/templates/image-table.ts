/**
 * The table of image names: the one place that says which template a name means, and which names a
 * template has. An import stores no name. A name without a record means the newest template that
 * was converted from it.
 */
import {
  CLUSTER,
  type Catalog,
  type TagRecord,
  type TemplateRecord,
  isActiveJob,
  isImage,
  isInService,
  isShared,
  qualifiedName,
} from "../../../domain/index.ts";
import { KeyIndex, followKind } from "../records/key-index.ts";
import { type ImageName, isPullRecord, listNameRecords } from "./image-name-records.ts";
import {
  findConvertedDigest,
  findPinnedReference,
  findRepository,
  findSourceName,
  findStoredDigest,
  splitReference,
} from "./image-origin.ts";

export interface NameEntry {
  /** Undefined if the name means nothing, or the image that was pulled last is gone. */
  readonly template: TemplateRecord | undefined;
  /** What the last pull has found. Templates with other settings may have this digest too. */
  readonly pulledDigest?: string | undefined;
  /** A build, load, commit or tag has given the name. */
  readonly isGiven?: boolean;
}

export const isOwnTemplate = (template: TemplateRecord, project: string | undefined): boolean =>
  template.project === project &&
  template.kind === "template" &&
  template.variant_of === undefined &&
  isInService(template);

export const newestFirst = (a: TemplateRecord, b: TemplateRecord) =>
  a.created_at < b.created_at ? 1 : -1;

/** Each `docker run` looks its image up, so no lookup takes a pass over all images. */
export class ImageTable {
  readonly #catalog: Catalog;
  /** Templates by their project and each reference that may be that of their source. */
  readonly #bySource: KeyIndex;
  /** The records of names, by the templates that they may mean. */
  readonly #records: KeyIndex;

  constructor(catalog: Catalog) {
    this.#catalog = catalog;
    this.#bySource = new KeyIndex(catalog, {
      ...followKind(catalog, "template"),
      listKeys: (id) => {
        const template = this.#getTemplate(id);
        const repository = template && findRepository(template);
        if (template === undefined || repository === undefined) return [];
        const digests = [template.image?.digest, findStoredDigest(template)];
        const pinned = digests.map((digest) => digest && `${repository}@${digest}`);
        return [findSourceName(template), ...pinned].flatMap((reference) =>
          reference ? qualifiedName(template.project, reference) : [],
        );
      },
    });
    this.#records = new KeyIndex(catalog, {
      ...followKind(catalog, "tag"),
      listKeys: (id) => {
        const tag = this.#getTag(id);
        return tag?.image === undefined
          ? []
          : tag.history.slice(-2).map((step) => step.template_id);
      },
    });
  }

  find(name: ImageName): NameEntry {
    const sources = this.listFromSource(name);
    const records = listNameRecords(this.#getTag, name);
    let step = this.#findLastStep(records[0]);
    const stored = this.#getTemplate(step?.template_id ?? "");
    const target = stored && isOwnTemplate(stored, name.project) ? stored : undefined;
    if (step !== undefined && step.pulled_digest === undefined) {
      if (target !== undefined) return { template: target, isGiven: true };
      // The newest conversion may be a version that the registry has withdrawn.
      step = records
        .find(isPullRecord)
        ?.history.findLast((move) => move.pulled_digest !== undefined);
    }
    if (step === undefined) return { template: sources[0] };
    // A newer image without a record of its name, such as an imported image, takes the name.
    const later = sources.find(
      (source) => !source.image?.verified && source.created_at > step.asked_at,
    );
    if (later !== undefined) return { template: later, pulledDigest: this.#findDigest(later) };
    const { pulled_digest: pulledDigest } = step;
    if (target && target.image?.key) return { template: target, pulledDigest };
    return {
      template: sources.find((source) => this.#findDigest(source) === pulledDigest),
      pulledDigest,
    };
  }

  /** For a project that has no image of this name, the name means the operator's shared image. */
  resolve(name: ImageName): ImageName {
    if (name.project === undefined || this.find(name).template !== undefined) return name;
    const operators = { project: undefined, image: name.image };
    const { template } = this.find(operators);
    return template !== undefined && isShared(template) ? operators : name;
  }

  /** Returns the template of a name that stands for no image of that name's registry. */
  findGiven(name: ImageName): TemplateRecord | undefined {
    const { template, isGiven } = this.find(this.resolve(name));
    // A name that was given to the image of its own source still stands for that source.
    return isGiven && template && findSourceName(template) !== name.image ? template : undefined;
  }

  /** Lists the images that have come from this name or have this pinned reference, newest first. */
  listFromSource({ project, image }: ImageName): TemplateRecord[] {
    const isPinned = splitReference(image).digest !== undefined;
    return [...this.#bySource.get(qualifiedName(project, image))]
      .flatMap((id) => this.#getTemplate(id) ?? [])
      .filter((template) => isOwnTemplate(template, project) && isImage(template))
      .filter((template) => !isPinned || findPinnedReference(this.#catalog, template) === image)
      .sort(newestFirst);
  }

  /** Lists the names that mean the template. */
  listNames(template: TemplateRecord): string[] {
    const { template_id, project } = template;
    const stored = Array.from(this.#records.get(template_id), (id) => this.#getTag(id)?.image);
    const isCurrent = (image: string) =>
      image.includes("@")
        ? findPinnedReference(this.#catalog, template) === image
        : this.find({ project, image }).template?.template_id === template_id;
    return [...new Set([...stored, findSourceName(template)])]
      .flatMap((image) => (image !== undefined && isCurrent(image) ? image : []))
      .sort();
  }

  /**
   * Lists the names for a template's view, with the name of its source first. That name belongs to
   * all conversions of its present version, whatever their settings.
   */
  listShownNames(template: TemplateRecord): string[] {
    const names = this.listNames(template);
    const image = findSourceName(template);
    if (image === undefined) return names;
    const named = names.includes(image)
      ? template
      : this.find({ project: template.project, image }).template;
    const isPresent = named !== undefined && this.#findDigest(named) === this.#findDigest(template);
    return isPresent ? [...new Set([image, ...names])] : names;
  }

  /** A job takes the name just before its template is in service. */
  #findLastStep(record: TagRecord | undefined) {
    const last = record?.history.at(-1);
    const job = last && this.#catalog.get(CLUSTER, "job", last.change_id)?.value;
    const isEarly = job && isActiveJob(job) && !isInService(this.#getTemplate(job.template_id));
    return isEarly ? record?.history.at(-2) : last;
  }

  #findDigest(template: TemplateRecord) {
    return findConvertedDigest(this.#catalog, template);
  }

  #getTemplate(id: string) {
    return this.#catalog.get(CLUSTER, "template", id)?.value;
  }

  readonly #getTag = (id: string) => this.#catalog.get(CLUSTER, "tag", id)?.value;
}
