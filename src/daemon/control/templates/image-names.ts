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
  groupBy,
  isAppError,
  isImage,
  isInService,
  promoteTag,
  qualifiedName,
  splitLocalImage,
  splitName,
  timestampNow,
  readPurpose,
  withoutSourceName,
  type RemoveImageOptions,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";

export interface ImageNameDeps extends NodeDeps<"records" | "clock" | "random" | "catchUp"> {
  readonly normalizeReference: (reference: string) => string;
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

/** Undefined unless the image has come from a registry. */
function findSource(template: TemplateRecord) {
  const { image_info = "" } = template;
  const { key, digest } = readPurpose(template).image ?? {};
  if (!digest || splitLocalImage(image_info) !== undefined) return undefined;
  const [, repository = "", tag] = /^(.*?)(:[^:/@]+)?(@.*)?$/.exec(image_info) ?? [];
  const pinned = `${repository}@${digest}`;
  return {
    pinned,
    name: key !== undefined ? (tag ? repository + tag : pinned) : undefined,
  };
}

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
    const { templates, describe } = this.#read();
    return templates.flatMap(describe);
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
    const { templates, targets, describe } = this.#read();
    const reference = this.#deps.normalizeReference(text);
    const id = targets.get(reference) ?? text;
    const found =
      templates.find((one) => one.template_id === id) ??
      templates.find((one) => findSource(one)?.pinned === reference);
    return found && describe(found)[0];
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
    for (const template of this.#read().templates) {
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

  #read() {
    const { records } = this.#deps;
    const templates = [...records.list("template")]
      .filter((one) => isOwnImage(one, this.#project))
      .sort((a, b) => (a.created_at < b.created_at ? 1 : -1));
    const ids = new Set(templates.map(({ template_id }) => template_id));
    const targets = new Map<string, string>();
    for (const { name, image, template_id } of records.list("tag")) {
      if (image !== undefined && ids.has(template_id) && splitName(name).project === this.#project)
        targets.set(image, template_id);
    }
    for (const template of templates) {
      const name = findSource(template)?.name;
      if (name !== undefined && !targets.has(name)) targets.set(name, template.template_id);
    }
    const byTemplate = groupBy([...targets], ([, id]) => id);
    const describe = (template: TemplateRecord): ImageInfo[] => {
      const { template_id, created_at, artifact_id = "" } = template;
      const {
        image_config: config,
        data_bytes: size_bytes = 0,
        digest,
      } = records.get("artifact", artifact_id) ?? {};
      if (config === undefined) return [];
      const names = (byTemplate.get(template_id) ?? []).map(([name]) => name).sort();
      const { caller } = this.#context;
      const env =
        caller?.role !== "use" || this.#templates.showsValues(template_id, caller)
          ? config.env
          : [];
      return [
        {
          template_id,
          names,
          source: findSource(template)?.pinned,
          identity: template.image?.identity,
          rootfs_digest: digest || undefined,
          created_at,
          size_bytes,
          config: { ...config, env },
        },
      ];
    };
    return { templates, targets, describe };
  }
}
