/** A file as it travels between nodes, and where its chunks may be found without a transfer. */
import { z } from "zod";
import { shortTextSchema } from "./schema-fields.ts";

export const digestSchema = z.string().regex(/^sha256:[0-9a-f]{64}$/);

/** A plain name, or one below a single folder. No part begins with a dot. */
const FILE_NAME = /^(\w[\w.-]*\/)?\w[\w.-]*$/;

export const transferFileSchema = z.object({
  name: shortTextSchema.regex(FILE_NAME),
  digest: digestSchema,
  size_bytes: z.number().int().nonnegative(),
  /** Common to the versions of a file whose name changes. */
  series: shortTextSchema.optional(),
  /** Shared by many sandboxes. */
  is_base: z.boolean().optional(),
});
export type TransferFile = z.infer<typeof transferFileSchema>;

/**
 * Reports whether the file may be looked up by its digest among those of all projects. Layers have
 * a salt, and memory has its kernel's random state, so nobody can guess them. A log could be
 * guessed.
 */
export const isSharedContent = ({
  series,
  is_base,
}: Pick<TransferFile, "series" | "is_base">): boolean => series !== undefined || is_base === true;

/**
 * Lists the earlier files of a subject that may have chunks of a new file. A merged layer has the
 * chunks of layers that are gone, or that are smaller and remain for a snapshot.
 * @param all the files that come with the new file
 */
export function findSimilarFiles<File extends TransferFile>(
  file: TransferFile,
  all: readonly TransferFile[],
  earlier: readonly File[],
): File[] {
  const staying = new Set(all.map(({ digest }) => digest));
  const isSimilar = (otherFile: File): boolean =>
    file.series === undefined
      ? otherFile.name === file.name
      : otherFile.series === file.series &&
        (otherFile.size_bytes <= file.size_bytes || !staying.has(otherFile.digest));
  return [...new Map(earlier.filter(isSimilar).map((file) => [file.digest, file])).values()];
}
