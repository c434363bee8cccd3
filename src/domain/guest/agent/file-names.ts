/**
 * Linux's file names are bytes, and the API's are texts. A name that is UTF-8 is its own text. Each
 * other byte is written as U+FFFD, NUL and two hexadecimal digits.
 *
 * No name contains a NUL, so no two names share a text. Unlike lone surrogates, such a text passes
 * every JSON parser and URL encoder unchanged. The U+FFFD comes first, so that a program that cuts
 * texts at a NUL is not left with the path of the file's folder.
 */
const BYTE_MARK = "\uFFFD\0";
const WRITTEN_BYTE = new RegExp(`${BYTE_MARK}([89A-F][0-9A-F])`, "g");
const MAX_CHARACTER_BYTES = 4;

const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const encoder = new TextEncoder();

/** Returns the text of a name or path. */
export function decodeFileName(bytes: Uint8Array): string {
  const lossy = decoder.decode(bytes);
  if (!lossy.includes("\uFFFD")) return lossy;
  let text = "";
  for (let at = 0; at < bytes.length;) {
    const next = bytes.subarray(at, at + MAX_CHARACTER_BYTES);
    const [character = ""] = decoder.decode(next);
    const encoded = encoder.encode(character);
    const isValid = encoded.every((byte, index) => byte === next[index]);
    text += isValid ? character : BYTE_MARK + next.subarray(0, 1).toHex().toUpperCase();
    at += isValid ? encoded.length : 1;
  }
  return text;
}

/** Returns the bytes of a name or path. */
export const encodeFileName = (text: string): Uint8Array =>
  Uint8Array.from(
    text
      .split(WRITTEN_BYTE)
      .flatMap((part, at) => [...(at % 2 === 0 ? encoder.encode(part) : Uint8Array.fromHex(part))]),
  );

/** Reports whether `decodeFileName` can return this text, which is the only spelling of its bytes. */
export function isFileNameText(text: string): boolean {
  if (!text.includes("\0")) return text.isWellFormed();
  const bytes = encodeFileName(text);
  return !bytes.includes(0) && decodeFileName(bytes) === text;
}

/** Writes the bytes that are not UTF-8 as `\xE9`, for people. Not reversible. */
export const describeFileName = (text: string): string => text.replaceAll(WRITTEN_BYTE, "\\x$1");
