/** Lists, names and removes the images of a project. */
import {
  defineIndex,
  toProjectKey,
  AppError,
  type CallContext,
  type ImageInfo,
  type RemovedImage,
  type TemplateRecord,
  type TemplateService,
  isAppError,
  isImage,
  isShared,
  qualifiedName,
  timestampNow,
  withoutFields,
  type RemoveImageOptions,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { UNCHANGED } from "../records/records.ts";
import {
  chooseRequestTime,
  deleteImageName,
  isMovableName,
  writeImageName,
} from "./image-name-records.ts";
import { findPinnedReference, findSourceName } from "./image-origin.ts";
import { type ImageTable, isOwnTemplate, newestFirst } from "./image-table.ts";
import { listLostTags } from "./lost-tags.ts";

export interface ImageNameDeps extends NodeDeps<
  "catalog" | "records" | "clock" | "random" | "catchUp"
> {
  readonly normalizeReference: (reference: string) => string;
  readonly imageTable: ImageTable;
}

type Templates = Pick<TemplateService, "delete" | "showsValues">;

const OWN_TEMPLATES = defineIndex("template", (template) =>
  isOwnTemplate(template, template.project) ? [toProjectKey(template)] : [],
);

export class ImageNames {
  readonly #deps: ImageNameDeps;
  readonly #templates: Templates;
  readonly #context: CallContext;
  readonly #project: string | undefined;

  constructor(deps: ImageNameDeps, templates: Templates, context: CallContext) {
    this.#deps = deps;
    this.#templates = templates;
    this.#context = context;
    this.#project = context.caller?.project;
  }

  list(): ImageInfo[] {
    return this.#deps.records
      .index(OWN_TEMPLATES)
      .list(toProjectKey({ project: this.#project }))
      .sort(newestFirst)
      .flatMap((template) => this.#describe(template));
  }

  /** Also finds the operator's shared images. */
  async get(text: string): Promise<ImageInfo> {
    const known = this.#find(text);
    if (known !== undefined) return known;
    await this.#deps.catchUp();
    const image = this.#find(text);
    if (image !== undefined) return image;
    throw new AppError("image_not_found", `there is no image ${text}`);
  }

  async #getOwn(text: string): Promise<ImageInfo> {
    const image = await this.get(text);
    const template = this.#deps.records.get("template", image.template_id);
    if (template === undefined || template.project === this.#project) return image;
    const hint = "for an image of your own, pull it with --pull always, or build on it";
    throw new AppError("forbidden", `${text} is the operator's shared image`, { meta: { hint } });
  }

  #find(text: string): ImageInfo | undefined {
    const { records, imageTable, normalizeReference } = this.#deps;
    const name = imageTable.resolve({ project: this.#project, image: normalizeReference(text) });
    const found = imageTable.find(name).template ?? records.get("template", text);
    if (found === undefined) return undefined;
    const isOffered = isShared(found) && isOwnTemplate(found, undefined);
    return isOffered || isOwnTemplate(found, this.#project) ? this.#describe(found)[0] : undefined;
  }

  async name(text: string, target: string): Promise<ImageInfo> {
    const { records, clock, random, normalizeReference } = this.#deps;
    const name = { project: this.#project, image: normalizeReference(text) };
    if (!isMovableName(name.image))
      throw new AppError("invalid_image_reference", "a name must be REPOSITORY or REPOSITORY:TAG");
    // Another node may just have given the name to another image.
    await this.#deps.catchUp();
    const { template_id: templateId, names } = await this.#getOwn(target);
    if (!names.includes(name.image)) {
      const at = timestampNow(clock);
      const change = { id: random.uuid(), actor: this.#context.actor, at, templateId };
      const requestedAt = chooseRequestTime(records, name, [at]);
      await writeImageName(records, name, { ...change, requestedAt });
    }
    return this.get(templateId);
  }

  async remove(
    text: string,
    { force = false, all_names = force }: RemoveImageOptions,
  ): Promise<RemovedImage> {
    await this.#deps.catchUp();
    const { template_id, names, is_booted } = await this.#getOwn(text);
    const reference = this.#deps.normalizeReference(text);
    // Clients remove by id whatever has no container, and a template usually has none.
    if (is_booted && !names.includes(reference)) {
      const why = `${template_id} is a booted template: remove it by its name, or with tpl delete`;
      throw new AppError("template_protected", why);
    }
    const untagged = names.includes(reference) ? [reference] : names;
    if (untagged.length > 1 && !all_names)
      throw new AppError("name_ambiguous", `${text} has several names: ${names.join(", ")}`);
    const isKept = names.includes(reference) && this.#hasOtherName(template_id, reference);
    let deleted: string | undefined;
    try {
      // The deletion comes first, so that the image keeps its names after a refusal.
      if (untagged.length === names.length && !isKept) {
        await this.#templates.delete(template_id, { names: untagged }, this.#context);
        deleted = template_id;
      }
    } catch (error) {
      if (!force || !isAppError(error, "template_in_use")) throw error;
    }
    for (const name of untagged) await this.#removeName(name);
    return { untagged, deleted };
  }

  #hasOtherName(templateId: string, reference: string): boolean {
    const { records } = this.#deps;
    const template = records.get("template", templateId);
    // With `--name web -t web`, both names share one tag.
    if (template?.display_name && !isImage(template)) return true;
    return listLostTags(records, template, [qualifiedName(this.#project, reference)]).length > 0;
  }

  /** The images that were pulled before would otherwise get the name back. */
  async #removeName(image: string): Promise<void> {
    const { records, imageTable, clock } = this.#deps;
    const name = { project: this.#project, image };
    for (const template of imageTable.listFromSource(name)) {
      if (findSourceName(template) !== image) continue;
      const updated_at = timestampNow(clock);
      await records.update("template", template.template_id, (current) => {
        if (current?.image === undefined) return UNCHANGED;
        return { ...current, image: withoutFields(current.image, "key"), updated_at };
      });
    }
    await deleteImageName(records, name);
  }

  /** A booted template is an image only while it has an image's name. */
  #describe(template: TemplateRecord): ImageInfo[] {
    const { catalog, records, imageTable } = this.#deps;
    const { template_id, created_at, artifact_id = "" } = template;
    const artifact = records.get("artifact", artifact_id);
    const config = artifact?.image_config;
    if (artifact === undefined || config === undefined) return [];
    const names = imageTable.listNames(template);
    if (!isImage(template) && names.length === 0) return [];
    const { caller } = this.#context;
    const showsEnv = caller?.role !== "use" || this.#templates.showsValues(template_id, caller);
    return [
      {
        template_id,
        names,
        source: findPinnedReference(catalog, template),
        identity: template.image?.identity,
        parent: template.image?.parent,
        is_booted: isImage(template) ? undefined : true,
        rootfs_digest: artifact.digest || undefined,
        created_at,
        size_bytes: artifact.data_bytes,
        parts: artifact.parts,
        config: { ...config, env: showsEnv ? config.env : [] },
      },
    ];
  }
}
