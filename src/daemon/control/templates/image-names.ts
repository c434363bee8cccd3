/**
 * The images of a project, by the names that docker's clients use. A converted image has the name
 * of its source. Any other name is a tag, which comes first and keeps the template from expiring.
 */
import { createHash } from "node:crypto";
import {
  AppError,
  type CallContext,
  type ImageInfo,
  type RemovedImage,
  type TagRecord,
  type TemplateRecord,
  type TemplateService,
  isAppError,
  isImage,
  isInService,
  promoteTag,
  qualifiedName,
  isBuiltinImage,
  splitLocalImage,
  timestampNow,
  readPurpose,
  withoutSourceName,
  type RemoveImageOptions,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { KeyIndex, followKind } from "../records/key-index.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";

export interface ImageNameDeps extends NodeDeps<"records" | "clock" | "random" | "catchUp"> {
  readonly normalizeReference: (reference: string) => string;
  readonly imageIndex: ImageIndex;
}

type Templates = Pick<TemplateService, "delete" | "showsValues">;

/** A reference has characters that a tag can't have. */
function toTagName(project: string | undefined, reference: string): string {
  const hash = createHash("sha256").update(reference).digest("hex").slice(0, 16);
  const readable = reference
    .replace(/.*\//, "")
    .toLowerCase()
    .replaceAll(/[^\w.]/g, "-")
    .slice(0, 64);
  return qualifiedName(project, `image.${readable}.${hash}`);
}

/** Returns the id of the template that was given this name. */
export function findNamedImage(
  records: Pick<Records, "get">,
  project: string | undefined,
  reference: string,
): string | undefined {
  const tag = records.get("tag", toTagName(project, reference));
  const template = records.get("template", tag?.template_id ?? "");
  return template !== undefined && isOwnImage(template, project) ? template.template_id : undefined;
}

export const isOwnImage = (template: TemplateRecord, project: string | undefined): boolean =>
  template.project === project &&
  template.variant_of === undefined &&
  isImage(template) &&
  isInService(template);

/** Undefined unless the image has come from a registry, or is the built-in image. */
function findSource(template: TemplateRecord) {
  const { image_info = "" } = template;
  const { key, digest } = readPurpose(template).image ?? {};
  if (!digest || splitLocalImage(image_info) !== undefined) return undefined;
  const [, repository = "", tag] = /^(.*?)(:[^:/@]+)?(@.*)?$/.exec(image_info) ?? [];
  const pinned = isBuiltinImage(repository + (tag ?? "")) ? undefined : `${repository}@${digest}`;
  return {
    pinned,
    name: key !== undefined ? (tag ? repository + tag : pinned) : undefined,
  };
}

const newestFirst = (a: TemplateRecord, b: TemplateRecord) =>
  a.created_at < b.created_at ? 1 : -1;

interface ImageIndex {
  /** Templates by their project and the name or pinned reference of their source. */
  readonly bySource: KeyIndex;
  /** The tags that are names of images, by their template. */
  readonly tags: KeyIndex;
}

/** Each `docker run` looks its image up, so that must not take a pass over all images. */
export const createImageIndex = ({
  catalog,
  records,
}: NodeDeps<"catalog" | "records">): ImageIndex => ({
  bySource: new KeyIndex(catalog, {
    ...followKind(catalog, "template"),
    listKeys(id) {
      const template = records.get("template", id);
      const { name, pinned } = (template && findSource(template)) ?? {};
      return [name, pinned].flatMap((one) => (one ? qualifiedName(template?.project, one) : []));
    },
  }),
  tags: new KeyIndex(catalog, {
    ...followKind(catalog, "tag"),
    listKeys(id) {
      const tag = records.get("tag", id);
      return tag?.image === undefined ? [] : [tag.template_id];
    },
  }),
});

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
    return [...this.#deps.records.list("template")]
      .filter((one) => isOwnImage(one, this.#project))
      .sort(newestFirst)
      .flatMap((one) => this.#describe(one));
  }

  async get(text: string): Promise<ImageInfo> {
    const known = this.#find(text);
    if (known !== undefined) return known;
    await this.#deps.catchUp();
    const image = this.#find(text);
    if (image !== undefined) return image;
    throw new AppError("image_not_found", `there is no image ${text}`);
  }

  #find(text: string): ImageInfo | undefined {
    const reference = this.#deps.normalizeReference(text);
    const found =
      this.#getOwn(this.#findTarget(reference) ?? text) ??
      this.#listFrom(reference).find((one) => findSource(one)?.pinned === reference);
    return found && this.#describe(found)[0];
  }

  async name(text: string, target: string): Promise<ImageInfo> {
    const { records, clock, random, normalizeReference } = this.#deps;
    const image = normalizeReference(text);
    if (image.includes("@") || splitLocalImage(image) !== undefined)
      throw new AppError("invalid_image_reference", "a name must be REPOSITORY or REPOSITORY:TAG");
    // Another node may just have given the name to another image.
    await this.#deps.catchUp();
    const { template_id, names } = await this.get(target);
    const change = {
      name: toTagName(this.#project, image),
      id: random.uuid(),
      actor: this.#context.actor,
      at: timestampNow(clock),
    };
    const promote = (current: TagRecord | undefined) => {
      const next = promoteTag(current, template_id, change);
      return next && { ...next, image };
    };
    if (!names.includes(image))
      await records.update("tag", change.name, promote, { everywhere: true });
    return this.get(template_id);
  }

  async remove(
    text: string,
    { force = false, all_names = force }: RemoveImageOptions,
  ): Promise<RemovedImage> {
    const { template_id, names } = await this.get(text);
    const reference = this.#deps.normalizeReference(text);
    const untagged = names.includes(reference) ? [reference] : names;
    if (untagged.length > 1 && !all_names)
      throw new AppError("name_ambiguous", `${text} has several names: ${names.join(", ")}`);
    let deleted: string | undefined;
    try {
      // The deletion comes first, so that the image keeps its names after a refusal.
      if (untagged.length === names.length) {
        await this.#templates.delete(template_id, {}, this.#context);
        deleted = template_id;
      }
    } catch (error) {
      if (!force || !isAppError(error, "template_in_use")) throw error;
    }
    for (const name of untagged) await this.#removeName(name);
    return { untagged, deleted };
  }

  /** Earlier versions of a converted image would otherwise get the name back. */
  async #removeName(name: string): Promise<void> {
    for (const template of this.#listFrom(name)) {
      if (findSource(template)?.name !== name) continue;
      const updated_at = timestampNow(this.#deps.clock);
      await this.#deps.records.update(
        "template",
        template.template_id,
        (current) => current && { ...current, ...withoutSourceName(current), updated_at },
      );
    }
    await this.#deps.records.update(
      "tag",
      toTagName(this.#project, name),
      (tag) => (tag ? DELETE : UNCHANGED),
      { everywhere: true },
    );
  }

  #getOwn(id: string): TemplateRecord | undefined {
    const template = this.#deps.records.get("template", id);
    return template && isOwnImage(template, this.#project) ? template : undefined;
  }

  /** Lists the images that have come from this name or pinned reference, newest first. */
  #listFrom(reference: string): TemplateRecord[] {
    const ids = this.#deps.imageIndex.bySource.get(qualifiedName(this.#project, reference));
    return [...ids].flatMap((id) => this.#getOwn(id) ?? []).sort(newestFirst);
  }

  /** Returns the id of the image that a normalised name means. */
  #findTarget(name: string): string | undefined {
    return (
      findNamedImage(this.#deps.records, this.#project, name) ??
      this.#listFrom(name).find((one) => findSource(one)?.name === name)?.template_id
    );
  }

  #describe(template: TemplateRecord): ImageInfo[] {
    const { records, imageIndex } = this.#deps;
    const { template_id, created_at, artifact_id = "" } = template;
    const artifact = records.get("artifact", artifact_id);
    const config = artifact?.image_config;
    if (artifact === undefined || config === undefined) return [];
    const source = findSource(template);
    const tagged = [...imageIndex.tags.get(template_id)].map((id) => records.get("tag", id)?.image);
    const names = [...new Set([...tagged, source?.name])]
      .flatMap((name) => (name !== undefined && this.#findTarget(name) === template_id ? name : []))
      .sort();
    const { caller } = this.#context;
    const showsEnv = caller?.role !== "use" || this.#templates.showsValues(template_id, caller);
    return [
      {
        template_id,
        names,
        source: source?.pinned,
        identity: template.image?.identity,
        rootfs_digest: artifact.digest || undefined,
        created_at,
        size_bytes: artifact.data_bytes,
        parts: artifact.parts,
        config: { ...config, env: showsEnv ? config.env : [] },
      },
    ];
  }
}
