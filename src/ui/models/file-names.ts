/**
 * Shows paths of a sandbox so that different paths look different, with the escapes `\\` and `\xE9`.
 * Addresses and fields have the same form, because a field holds neither a line break nor a NUL.
 */
import {
  absolutePath,
  decodeFileName,
  describeFileName,
  encodeFileName,
} from "../../domain/index.ts";
import { sandboxPath } from "./sandboxes.ts";

/** A file as the API describes it. */
export interface SandboxFile {
  readonly name: string;
  readonly type: "file" | "folder" | "other";
  readonly size_bytes: number;
  readonly mode: number;
  readonly modified_at: string;
  readonly target?: string;
}

/** Characters without a shape, other spaces, and a space that is not alone between two words. */
const INVISIBLE = /(?! )[\p{C}\p{Z}\p{DI}]|(?<=^|[/ ]) | (?=$|[/ ])/gu;

const escapeBytes = (text: string): string =>
  encodeFileName(text).toHex().toUpperCase().replaceAll(/../g, "\\x$&");

export const showPath = (path: string): string =>
  describeFileName(path.replaceAll("\\", "\\\\"))
    .replaceAll(INVISIBLE, escapeBytes)
    // A letter and its accent look like the single character for both.
    .replaceAll(/(\P{M})(\p{M}+)/gu, (whole, letter: string, marks: string) =>
      whole === whole.normalize() ? whole : letter + escapeBytes(marks),
    );

/** Returns the API's absolute path. A backslash that begins no escape stands for itself. */
export function parsePath(shown = ""): string {
  const bytes = shown.split(/\\(\\|x[\dA-Fa-f]{2})/).flatMap((part, at) => {
    const isByte = at % 2 === 1 && part !== "\\";
    return [...(isByte ? Uint8Array.fromHex(part.slice(1)) : new TextEncoder().encode(part))];
  });
  return absolutePath("/", decodeFileName(Uint8Array.from(bytes)));
}

/** Address of a page about a path. */
export const filesPath = (id: string, path: string, action = ""): string =>
  `${sandboxPath(id, `/files${action}`)}?${new URLSearchParams({ path: showPath(path) }).toString()}`;
