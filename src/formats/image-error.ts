import { AppError, isAppError } from "../domain/core.ts";

/**
 * Reasons for refusing an image. Users see these stable names as `meta.reason` of `image_refused`
 * and `image_too_large`.
 */
export type ImageErrorReason =
  | "bad_bzip2"
  | "bad_checksum"
  | "bad_gzip"
  | "bad_number"
  | "bad_pax_record"
  | "bad_sparse_map"
  | "bad_xz"
  | "bad_zstd"
  | "compressed_trailing_data"
  | "decoder_missing"
  | "decompression_bomb"
  | "empty_link"
  | "empty_name"
  | "hardlink_missing_target"
  | "hardlink_to_directory"
  | "link_loop"
  | "name_too_long"
  | "not_a_tar"
  | "nul_in_name"
  | "out_of_memory"
  | "parent_not_directory"
  | "pax_header_too_large"
  | "root_not_directory"
  | "too_many_entries"
  | "truncated_bzip2"
  | "truncated_gzip"
  | "truncated_tar"
  | "truncated_xz"
  | "truncated_zstd"
  | "unsupported_entry_type";

export interface ImageErrorLocation {
  /** Index of the layer. The lowest is 0. */
  readonly layer?: number;
  /** Name of the entry in the archive. Bytes that are not UTF-8 are replaced. */
  readonly path?: string;
  /** Name of the last intact entry, when the archive itself is damaged. */
  readonly after?: string;
}

/**
 * Converts a byte string (see rootfs-tree.ts) to readable text, shortened if necessary. Characters
 * that would control a terminal are escaped.
 */
export const readableName = (name: string): string =>
  Buffer.from(name.slice(0, 512), "latin1")
    .toString("utf8")
    .replace(/\p{Cc}/gu, (control) => `\\x${control.charCodeAt(0).toString(16).padStart(2, "0")}`);

/** Creates the error for a malicious or damaged image. */
export function imageError(
  reason: ImageErrorReason,
  message: string,
  location: ImageErrorLocation = {},
  cause?: unknown,
): AppError {
  const meta = { reason, ...toMeta(location) };
  return new AppError(tooLarge.has(reason) ? "image_too_large" : "image_refused", message, {
    meta,
    cause,
  });
}

const toMeta = ({ layer, path, after }: ImageErrorLocation) => ({
  ...(layer === undefined ? {} : { layer }),
  ...(path === undefined ? {} : { path: readableName(path) }),
  ...(after === undefined ? {} : { after: readableName(after) }),
});

const isAboutImage = (error: unknown): error is AppError =>
  isAppError(error) && error.code.startsWith("image_");

/** Adds the location to an image error that has none. Other errors stay as they are. */
export function withLocation(error: unknown, location: ImageErrorLocation): unknown {
  if (!isAboutImage(error)) return error;
  const meta = { ...toMeta(location), ...error.meta };
  return new AppError(error.code, error.message, { meta, cause: error.cause });
}

/** Adds the entry, the layer and the image to the message of an image error. */
export function withLocationInMessage(
  error: unknown,
  image: { readonly reference: string; readonly layers?: readonly unknown[] },
): unknown {
  if (!isAboutImage(error)) return error;
  const { path, after, layer, reason } = error.meta;
  const where: string[] = [];
  if (typeof path === "string") where.push(`entry ${path}`);
  else if (typeof after === "string" && reason !== undefined) where.push(`after entry ${after}`);
  if (typeof layer === "number") where.push(`layer ${layer + 1} of ${image.layers?.length ?? "?"}`);
  if (!error.message.includes(image.reference)) where.push(`image ${image.reference}`);
  if (where.length === 0) return error;
  const message = `${error.message} (${where.join(", ")})`;
  return new AppError(error.code, message, { meta: error.meta, cause: error.cause });
}

const tooLarge = new Set<ImageErrorReason>([
  "decompression_bomb",
  "too_many_entries",
  "out_of_memory",
]);
