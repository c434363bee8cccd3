/** Reads the status page's forms with files: small fields first, and then the files as streams. */
import { AppError } from "../../../domain/index.ts";
import { readOut } from "../kit/bundle-files.ts";
import { MAX_FIELD_BYTES, readForm, type FormPart, type FormProblem } from "../kit/multipart.ts";

interface UploadedFile {
  readonly name: string;
  readonly content: AsyncGenerator<Uint8Array>;
}

/** The fields, and as much again for their headers. */
const MAX_BYTES_BEFORE_FILE = 2 * MAX_FIELD_BYTES;

const REASONS: Readonly<Record<FormProblem, string>> = {
  "content type": "it is not a form with a file",
  truncated: "the file is truncated",
  "too long": "a field is too long",
  "too many parts": "it has too many files",
};

const invalid = (problem: FormProblem): AppError =>
  new AppError("invalid_request", `the form cannot be read: ${REASONS[problem]}`);

/** A file input in which nothing was chosen sends a file without a name. */
const toChosenFile = (part: FormPart): UploadedFile | undefined =>
  "fileName" in part && part.fileName !== ""
    ? { name: part.fileName, content: part.content }
    : undefined;

/**
 * Returns the fields before the first file, and the files.
 * @throws AppError invalid_request
 */
export async function openUpload(source: AsyncGenerator<Uint8Array>, contentType: string) {
  const options = { contentType, invalid, maxBytesBeforeFile: MAX_BYTES_BEFORE_FILE };
  const parts = readForm(source, options);
  const close = async (): Promise<void> => {
    await parts.return();
    await source.return(undefined);
  };
  const fields: Record<string, string> = {};
  let first: UploadedFile | undefined;
  try {
    // The limit is for all fields together. The longest is a list of keys.
    for (let left = MAX_FIELD_BYTES; first === undefined;) {
      const { done, value: part } = await parts.next();
      if (done === true) break;
      first = toChosenFile(part);
      if (!("value" in part)) continue;
      left -= Buffer.byteLength(part.value);
      if (left < 0 || part.isTruncated) throw invalid("too long");
      if (part.name !== "") fields[part.name] = part.value;
    }
  } catch (error) {
    await close();
    throw error;
  }
  async function* files(): AsyncGenerator<UploadedFile> {
    if (first !== undefined) yield first;
    for await (const part of parts) {
      const file = toChosenFile(part);
      if (file !== undefined) yield file;
    }
  }
  return { fields, file: first?.content, files, close };
}

/** Opens the form in a request's body. @throws AppError invalid_request */
export const openForm = ({ body, headers }: Request) =>
  openUpload(readOut(body ?? new Blob([]).stream()), headers.get("content-type") ?? "");
