/** Text in files and requests as people save it: with or without a byte-order mark, LF or CRLF. */
import { AppError, type ErrorCode } from "./errors.ts";

/** A decoder with `fatal` begins anew after each text and each error. */
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** UTF-16 must declare itself with a byte-order mark. */
function chooseDecoder([first, second]: Uint8Array) {
  if (first === 0xff && second === 0xfe) return new TextDecoder("utf-16le", { fatal: true });
  if (first === 0xfe && second === 0xff) return new TextDecoder("utf-16be", { fatal: true });
  return UTF8;
}

/**
 * Decodes text and drops its byte-order mark. An encoding that a mark declares is unambiguous and
 * accepted; an encoding that can only be guessed is refused, because a guess turns "Köln" into
 * "K�ln".
 * @param subject names the text in the error, such as `the configuration file /etc/x.toml`
 * @throws AppError with `code`
 */
export function decodeText(
  bytes: Uint8Array,
  subject: string,
  code: ErrorCode = "invalid_request",
): string {
  const refusal = () =>
    new AppError(
      code,
      `${subject} is not text in UTF-8, or in UTF-16 with a byte-order mark; save it as UTF-8`,
    );
  let text: string;
  try {
    text = chooseDecoder(bytes).decode(bytes);
  } catch {
    throw refusal();
  }
  // UTF-32, and UTF-16 without a mark, decode without an error, but with zeros between the letters.
  if (text.includes("\0")) throw refusal();
  return text;
}

/** Characters without a width, which come along when text is copied from a page or a mail. */
const INVISIBLE = /[\u00ad\u200b-\u200f\u2060\ufeff]/g;

/** Removes invisible characters, and blanks at both ends. */
export const visibleText = (text: string): string => text.replaceAll(INVISIBLE, "").trim();

/**
 * Returns the password that a file or the standard input holds. Line breaks at its end mean
 * nothing; blanks may belong to it.
 * @throws AppError with `code` for more than one line
 */
export function parsePassword(
  text: string,
  subject: string,
  code: ErrorCode = "invalid_request",
): string {
  const password = text.replace(/(?<![\r\n])[\r\n]+$/, "");
  const lines = password.split(/\r\n?|\n/).length;
  if (lines === 1) return password;
  throw new AppError(code, `${subject} has ${lines} lines; it must hold the password alone`);
}

/**
 * Returns the bearer token that a file or an option holds.
 * @throws AppError with `code` and the reason why no HTTP request could carry it
 */
export function parseBearerToken(
  text: string,
  subject: string,
  code: ErrorCode = "config_invalid",
): string {
  const lines = text.split(/\r\n?|\n/).map((line) => line.trim());
  const written = lines.filter((line) => line !== "");
  const refuse = (detail: string) => new AppError(code, `${subject} ${detail}`);
  if (written.length > 1) {
    const comment = lines.findIndex((line) => line.startsWith("#")) + 1;
    const found = comment > 0 ? `a comment in line ${comment}` : `${written.length} lines`;
    throw refuse(`has ${found}: it must hold the token alone`);
  }
  const token = written[0] ?? "";
  if (token === "") throw refuse("is blank: it must hold the token");
  if (/\s/.test(token)) throw refuse("has a blank within the token, where HTTP ends it");
  const wrong = /[^\x21-\x7e]/u.exec(token)?.[0];
  if (wrong === undefined) return token;
  const point = (wrong.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
  const character = /[\p{L}\p{N}\p{P}\p{S}]/u.test(wrong)
    ? `"${wrong}" (U+${point})`
    : `U+${point}`;
  throw refuse(`has ${character} in the token, which no HTTP header carries: use ASCII`);
}

/** Levels of objects and arrays in JSON from outside. Deeper ones would exhaust the stack. */
export const JSON_LEVELS = 100;

export const TOO_DEEP_DETAIL = `has more than ${JSON_LEVELS} levels of objects and arrays`;

/** Reports whether JSON is nested deeper than the limit, without parsing it. */
export function isTooDeep(text: string, max = JSON_LEVELS): boolean {
  let level = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) {
      at = findStringEnd(text, at);
    } else if (code === 0x5b || code === 0x7b) {
      if (++level > max) return true;
    } else if (code === 0x5d || code === 0x7d) level--;
  }
  return false;
}

/** Counts the members and items of JSON, without parsing it. */
export function countJsonValues(text: string): number {
  let count = 1;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) at = findStringEnd(text, at);
    else if (code === 0x2c) count++;
    // The first item has no comma. In ASCII, a closing bracket comes two after its opening one.
    else if ((code === 0x5b || code === 0x7b) && text.charCodeAt(at + 1) !== code + 2) count++;
  }
  return count;
}

function findStringEnd(text: string, start: number): number {
  let at = start;
  do at = text.indexOf('"', at + 1);
  while (at > 0 && isEscaped(text, at));
  return at < 0 ? text.length : at;
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;

function isEscaped(text: string, at: number): boolean {
  let first = at;
  while (text.charCodeAt(first - 1) === BACKSLASH) first--;
  return (at - first) % 2 === 1;
}

/** Leaves out the middle of a long text in an error. */
export const excerpt = (text: string, max = 200): string =>
  text.length <= max ? text : `${text.slice(0, max / 2)}…${text.slice(-max / 2)}`;

/** Quotes one word of a POSIX shell command if necessary. */
export { quote as shellWord } from "shlex";

/** Reports whether one of the fields contains the wanted text, in any case. */
export const hasText = (wanted: string, ...fields: readonly (string | undefined)[]): boolean =>
  fields.join(" ").toLowerCase().includes(wanted.toLowerCase());
