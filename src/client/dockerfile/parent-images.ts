/** Reads the configuration of the images that a Dockerfile's stages begin with or copy from. */
import { resolve } from "node:path";
import {
  AppError,
  errorText,
  isLoginFor,
  isRegistryImage,
  keepsLoginRegistry,
  splitLocalImage,
} from "../../domain/core.ts";
import type { ImageInspection, InspectImageRequest } from "../../domain/index.ts";
import type { BuildPlan } from "./plan.ts";
import { listImages, type TranslateOptions } from "./translate.ts";

export interface ParentImageDeps {
  /** The context. */
  readonly dir: string;
  readonly login: Omit<InspectImageRequest, "image">;
  readonly inspect: (request: InspectImageRequest) => Promise<ImageInspection>;
  /** Lets the translation continue without an image that can't be read. */
  readonly onUnknown?: ((problem: string) => void) | undefined;
}

/** Paths of local images are relative to the context; the daemon runs in another folder. */
export function absoluteImage(dir: string, image: string): string {
  const local = splitLocalImage(image);
  if (local === undefined || local.rest === "") return image;
  const [path = "", ...tag] = local.rest.split(":");
  return [`${local.kind}:${resolve(dir, path)}`, ...tag].join(":");
}

/**
 * Returns the configurations by the reference in the Dockerfile.
 * @throws AppError the daemon's error for an image, with the line that names it
 */
export async function inspectParentImages(
  text: string,
  options: TranslateOptions,
  { dir, login, inspect, onUnknown }: ParentImageDeps,
): Promise<Map<string, ImageInspection>> {
  const parents = new Map<string, ImageInspection>();
  const tried = new Set(["scratch", ""]);
  // An image's ENV or ONBUILD can name further stages, so each result may change the list.
  for (;;) {
    const images = listImages(text, { ...options, parents });
    const next = images.find(({ image }) => !tried.has(image));
    if (next === undefined) return parents;
    const { image, at } = next;
    tried.add(image);
    const remote = images.filter((image) => parents.get(image.image)?.template_id === undefined);
    const own =
      keepsLoginRegistry(images, remote) && isLoginFor(images[0]?.image ?? "", image) ? login : {};
    try {
      parents.set(image, await inspect({ image: absoluteImage(dir, image), ...own }));
    } catch (cause) {
      if (!(cause instanceof AppError)) throw cause;
      if (onUnknown === undefined) {
        throw new AppError(cause.code, `${at}: ${errorText(cause)}`, { meta: cause.meta });
      }
      onUnknown(`${at}: ENV, SHELL and ONBUILD of ${image} are unknown: ${errorText(cause)}`);
    }
  }
}

/** Names local parents by their templates' ids, so that the job builds on what was inspected. */
export function withLocalParents(
  plan: BuildPlan,
  parents: ReadonlyMap<string, ImageInspection>,
): BuildPlan {
  const stages = plan.stages.map((stage) => {
    const template = parents.get(stage.image ?? "")?.template_id;
    return template === undefined ? stage : { ...stage, image: undefined, template };
  });
  const notes = [...parents].flatMap(([image, { template_id }]) =>
    template_id === undefined ? [] : `${image} is the cluster's own ${template_id}`,
  );
  return { ...plan, stages, notes: [...plan.notes, ...notes] };
}

/** Pins the images of registries, so that the job builds on what was inspected. */
export function pinnedDigests(
  parents: ReadonlyMap<string, ImageInspection>,
  images: readonly (string | undefined)[],
): Record<string, string> | undefined {
  const pinned = [...parents].flatMap(([image, { digest, template_id }]): [string, string][] =>
    images.includes(image) && isRegistryImage(image) && template_id === undefined
      ? [[image, digest]]
      : [],
  );
  return pinned.length === 0 ? undefined : Object.fromEntries(pinned);
}
