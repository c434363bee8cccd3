/** How lists name the image of a template. */

interface WithImage {
  readonly image_info?: string | undefined;
  readonly image_names?: readonly string[] | undefined;
}

/** The reference as it is typed: without its digest, and without the default registry. */
export const shortenImage = (reference: string): string =>
  reference.replace(/@sha256:[0-9a-f]{64}$/, "").replace(/^docker\.io\/(library\/)?/, "");

/** Returns the image's first name, or else its source. */
export const toImageTitle = ({ image_names, image_info = "" }: WithImage): string =>
  shortenImage(image_names?.[0] ?? image_info);
