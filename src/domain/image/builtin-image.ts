/** The name of the image that each node makes from its guest files, without a registry. */
import { splitLocalImage } from "./local-image.ts";

export const BUILTIN_IMAGE = "builtin:busybox";

/**
 * Docker's clients put Docker Hub's prefix before every short name. Other tags of `builtin` stay
 * ordinary names, which users may have given to their images.
 */
export const isBuiltinImage = (reference: string): boolean =>
  reference.replace(/^(?:(?:index\.)?docker\.io\/)?(?:library\/)?/, "") === BUILTIN_IMAGE;

/** Only a registry can provide a replaced image again, by its digest. */
export const isRegistryImage = (reference: string): boolean =>
  splitLocalImage(reference) === undefined && !isBuiltinImage(reference);
