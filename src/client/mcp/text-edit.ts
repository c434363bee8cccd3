/** Replaces a part of a file, and keeps every other byte. */
import { isUtf8 } from "node:buffer";
import { AppError, tooLargeText } from "../../domain/index.ts";

export interface Edit {
  readonly before: Buffer;
  readonly after: Buffer;
  /** Otherwise the bytes are taken as they are, whatever the file's encoding and line ends. */
  readonly isText: boolean;
  readonly replacesAll: boolean;
}

export const MAX_EDITED_BYTES = 16 * 1_048_576;

const refusal = (why: string) => new AppError("invalid_request", `nothing was changed: ${why}`);

function assertSameEncoding(file: Buffer, { before, after }: Edit): void {
  const isAscii = [before, after].every((text) => text.every((byte) => byte < 0x80));
  if (file.includes(0) || (!isAscii && !isUtf8(file)))
    throw refusal("the file is not UTF-8 text, so give the bytes with the encoding base64");
}

/** Returns the start of each match. @throws AppError invalid_request */
function findMatches(text: string, wanted: string, replacesAll: boolean): number[] {
  const starts: number[] = [];
  // A match that overlaps the first one also makes that ambiguous.
  const step = replacesAll ? wanted.length : 1;
  for (let at = text.indexOf(wanted); at >= 0; at = text.indexOf(wanted, at + step)) {
    if (starts.push(at) > 1 && !replacesAll)
      throw refusal("old_text occurs more than once: add text around it, or set replace_all");
  }
  if (starts.length === 0)
    throw refusal("the file does not contain old_text, whose white space must match too");
  return starts;
}

/**
 * In a text without carriage returns, a line feed also matches CRLF, and new lines end as the line
 * in which the match begins.
 * @throws AppError invalid_request
 */
export function applyEdit(file: Buffer, edit: Edit): { bytes: Buffer; count: number } {
  if (edit.before.length === 0) throw refusal("old_text is empty");
  if (edit.isText) assertSameEncoding(file, edit);
  // In Latin-1, each byte is one character.
  const original = file.toString("latin1");
  const [before, after] = [edit.before.toString("latin1"), edit.after.toString("latin1")];
  const adaptsLines = edit.isText && !before.includes("\r") && original.includes("\r\n");
  const searched = adaptsLines ? original.replaceAll("\r\n", "\n") : original;
  const starts = findMatches(searched, before, edit.replacesAll);
  // Many matches multiply the new text.
  if (starts.length * (after.length - before.length) > MAX_EDITED_BYTES)
    throw refusal(tooLargeText("the text that the edit adds", MAX_EDITED_BYTES));

  let [searchedAt, originalAt] = [0, 0];
  /** Takes ascending positions in `searched`. */
  const toOriginal = (position: number): number => {
    for (; searchedAt < position; searchedAt++)
      originalAt += adaptsLines && original.startsWith("\r\n", originalAt) ? 2 : 1;
    return originalAt;
  };
  const lastFeed = original.lastIndexOf("\n");
  let feed = -1;
  const parts: string[] = [];
  let copiedTo = 0;
  for (const start of starts) {
    const from = toOriginal(start);
    if (adaptsLines && feed < from) feed = original.indexOf("\n", Math.min(from, lastFeed));
    const isCrlf = adaptsLines && original[feed - 1] === "\r";
    parts.push(original.slice(copiedTo, from), isCrlf ? after.replaceAll(/\r?\n/g, "\r\n") : after);
    copiedTo = toOriginal(start + before.length);
  }
  parts.push(original.slice(copiedTo));
  return { bytes: Buffer.from(parts.join(""), "latin1"), count: starts.length };
}
