/** Reads the images of `pull` from its arguments and files, and writes such a file. */
import type { CliIo } from "../../client/api/io.ts";
import { absoluteReference } from "../../client/sandboxes/image-source.ts";
import { AppError, isAppError, visibleText } from "../../domain/core.ts";
import { normalizedReference, parseReference } from "../../formats/oci/reference.ts";
import { readTextFile } from "../../system/text-file.ts";
import { plain } from "../../client/api/plain-text.ts";

export interface ListedImage {
  /** As the user wrote it. */
  readonly name: string;
  /** As the daemon gets it. */
  readonly reference: string;
  /** Blank for a local image. */
  readonly registry: string;
}

const MAX_SHOWN_PROBLEMS = 20;

/** Returns a line's reference without its comment, and without the quotes of a spreadsheet. */
const readLine = (line: string): string =>
  visibleText(line)
    .replace(/(^|\s)#.*/s, "")
    .trim()
    .replace(/^(["'])(.*)\1$/, "$2");

async function readLines(io: CliIo, file: string) {
  const name = file === "-" ? "standard input" : file;
  const text = await (file === "-" ? io.readStdin() : readTextFile(file, "the list of images"));
  return text
    .split(/\r\n?|\n/)
    .map((line, index) => ({ name: readLine(line), place: `${name}, line ${index + 1}` }))
    .filter((line) => line.name !== "");
}

/**
 * Returns each image once, in the given order, however its repetitions are spelled.
 * @throws AppError invalid_image_reference naming the bad lines; invalid_request for a file
 */
export async function readImageList(
  io: CliIo,
  typed: readonly string[],
  files: readonly string[],
): Promise<ListedImage[]> {
  const lists = [typed.map((name, index) => ({ name, place: `argument ${index + 1}` }))];
  for (const file of new Set(files)) lists.push(await readLines(io, file));
  const images = new Map<string, ListedImage>();
  const problems: string[] = [];
  for (const { name, place } of lists.flat()) {
    try {
      const reference = absoluteReference(name);
      const parsed = parseReference(reference);
      const registry = parsed.kind === "registry" ? parsed.host : "";
      const key = normalizedReference(parsed);
      if (!images.has(key)) images.set(key, { name, reference, registry });
    } catch (error) {
      if (!isAppError(error, "invalid_image_reference")) throw error;
      // The line is not quoted, because it may have a password.
      problems.push(`${place}: ${error.message}`);
    }
  }
  if (problems.length === 0) return [...images.values()];
  const hidden = problems.splice(MAX_SHOWN_PROBLEMS).length;
  if (hidden > 0) problems.push(`${hidden} more lines are not valid`);
  throw new AppError("invalid_image_reference", problems[0], {
    meta: { problems, hint: "nothing was pulled; a list has one image in each line" },
  });
}

/** Returns a line that `readImageList` reads as this image. */
export const toListLine = ({ name }: ListedImage, comment: string): string =>
  `${name}  # ${plain(comment.replaceAll(/\s+/g, " "))}\n`;
