/**
 * The table of image names: the one place that says which template a name means, and which names a
 * template has. An import stores no name. A name without a record means the newest template that
 * was converted from it.
 */
import {
  defineIndex,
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

/** Templates by their project and each reference that may be that of their source. */
export const TEMPLATES_BY_SOURCE = defineIndex("template", (template) => {
  const repository = findRepository(template);
  if (repository === undefined) return [];
  const digests = [template.image?.digest, findStoredDigest(template)];
  const pinned = digests.map((digest) => digest && `${repository}@${digest}`);
  return [findSourceName(template), ...pinned].flatMap((reference) =>
    reference ? qualifiedName(template.project, reference) : [],
  );
});

/** The records of names, by the templates that they may mean. */
const NAMES_BY_TEMPLATE = defineIndex("tag", ({ image, history }) =>
  image === undefined ? [] : history.slice(-2).map((step) => step.template_id),
);

/** Each `docker run` looks its image up, so no lookup takes a pass over all images. */
export class ImageTable {
  readonly #catalog: Catalog;

  constructor(catalog: Catalog) {
    this.#catalog = catalog;
  }

  find(name: ImageName): NameEntry {
    const records = listNameRecords(this.#catalog, name);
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
    const sources = this.listFromSource(name);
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
    return this.#catalog
      .index(TEMPLATES_BY_SOURCE)
      .list(qualifiedName(project, image))
      .filter((template) => isOwnTemplate(template, project) && isImage(template))
      .filter((template) => !isPinned || findPinnedReference(this.#catalog, template) === image)
      .sort(newestFirst);
  }

  #hasName(template: TemplateRecord, image: string): boolean {
    return image.includes("@")
      ? findPinnedReference(this.#catalog, template) === image
      : this.find({ project: template.project, image }).template?.template_id ===
          template.template_id;
  }

  /** Lists the names that mean the template. */
  listNames(template: TemplateRecord): string[] {
    const { template_id } = template;
    const stored = this.#catalog
      .index(NAMES_BY_TEMPLATE)
      .list(template_id)
      .map(({ image }) => image);
    return [...new Set([...stored, findSourceName(template)])]
      .flatMap((image) => (image !== undefined && this.#hasName(template, image) ? image : []))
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
}
