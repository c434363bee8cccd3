/** Finds the local images and templates that the stages of a build name. */
import {
  type ImageInspection,
  SCRATCH,
  type TemplateRecord,
  getArchitecture,
  isAppError,
  isInService,
  maySeeTemplate,
  qualifiedName,
  toGuestSpec,
  AppError,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { DEFAULT_NAMESPACE } from "./image-name-records.ts";
import { splitReference } from "./image-origin.ts";
import type { ImageTable } from "./image-table.ts";
import { toInspection } from "./inspect-image.ts";
import { readVariant } from "./platforms.ts";

export interface ImageParentDeps extends NodeDeps<"records"> {
  readonly imageTable: ImageTable;
  /** @throws AppError invalid_image_reference */
  readonly normalizeReference: (reference: string) => string;
}

/**
 * Reports whether a template is named after the image from which it was made, such as `python` from
 * `python:3.13`. Such a name still means the registry's image, so that no build continues itself.
 */
export function isNamedAfterSource(name: string, { image_info = "" }: TemplateRecord): boolean {
  const source = image_info.replace(/ \+ steps .*/, "").replace(DEFAULT_NAMESPACE, "");
  const { repository, tag } = splitReference(source);
  return [repository, repository + (tag || ":latest")].includes(name);
}

/** Returns the image to which a build, load, commit or tag has given the name. */
export function findGivenImage(
  { imageTable, normalizeReference }: ImageParentDeps,
  project: string | undefined,
  text: string,
): TemplateRecord | undefined {
  if (text === SCRATCH) return undefined;
  try {
    return imageTable.findGiven({ project, image: normalizeReference(text) });
  } catch (error) {
    if (isAppError(error, "invalid_image_reference")) return undefined;
    throw error;
  }
}

/** A name with a slash is left to registries, or a project could capture the images of its name. */
function findNamedTemplate(
  { records }: ImageParentDeps,
  project: string | undefined,
  text: string,
) {
  if (text.includes("/")) return undefined;
  return [qualifiedName(project, text), text]
    .flatMap((name) => records.get("template", records.get("tag", name)?.template_id ?? name) ?? [])
    .filter((template) => template.kind === "template" && isInService(template))
    .find(
      (template) => maySeeTemplate({ project }, template) && !isNamedAfterSource(text, template),
    );
}

/**
 * Describes the local image or template that a Dockerfile's `FROM` means, if there is one.
 * @throws AppError image_platform_missing, artifact_not_ready
 */
export function inspectLocalParent(
  deps: ImageParentDeps,
  project: string | undefined,
  text: string,
  architecture: string | undefined,
): ImageInspection | undefined {
  const named = findGivenImage(deps, project, text) ?? findNamedTemplate(deps, project, text);
  if (named === undefined) return undefined;
  const { template_id } = named;
  const template = readVariant(
    deps.records,
    template_id,
    architecture ?? getArchitecture(named.request),
  );
  const artifact = deps.records.get("artifact", template.artifact_id ?? "");
  if (artifact?.image_config === undefined)
    throw new AppError("artifact_not_ready", `template ${template_id} has no root filesystem`);
  const config = { ...artifact.image_config, env: toGuestSpec(template.request).env };
  return { ...toInspection({ reference: text, digest: artifact.digest, config }), template_id };
}
