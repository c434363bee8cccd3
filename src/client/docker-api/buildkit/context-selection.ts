/**
 * Selects the part of a context that a build copies. The client's rules for patterns and links
 * differ from the builder's, so the selection errs on the large side.
 */
import { lstatSync, readdirSync } from "node:fs";
import { posix } from "node:path";
import { type SourceTree, findSources, joinPath, toByteString } from "../../../domain/core.ts";
import { toHostPath } from "../../dockerfile/context-files.ts";
import type { ContextCopy } from "../../dockerfile/plan.ts";

/** From the first to the last character of a name that might have a meaning in a pattern. */
const SPECIAL = /[^\p{L}\p{N}_.@-](.*[^\p{L}\p{N}_.@-])?/su;
/** The paths travel in HTTP/2 headers. */
const MAX_HEADER_LENGTH = 16_384;

/**
 * Ends before the first wildcard if it can. The client overlooks links below a wildcard, and opens
 * every folder of the context to match one.
 */
function toFollowPath(source: string): string {
  const names = posix.join("/", source).split("/").filter(Boolean);
  const at = names.findIndex((name) => SPECIAL.test(name));
  const kept = at < 0 ? names : names.slice(0, Math.max(at, 1));
  return kept.map((name) => name.replace(SPECIAL, "*")).join("/");
}

/** @returns undefined for the whole context */
export function listFollowPaths(copies: readonly ContextCopy[]): string[] | undefined {
  const paths = [...new Set(copies.flatMap(({ sources }) => sources.map(toFollowPath)))];
  const length = paths.map((path) => `followpaths: ${encodeURIComponent(path)}`).join().length;
  return paths.includes("") || length > MAX_HEADER_LENGTH ? undefined : paths;
}

/** Reports whether a source is a link or leads through one, whose target `dir` may lack. */
export async function hasLinkedSource(dir: string, copies: readonly ContextCopy[]) {
  let hasLink = false;
  const locate = (path: string) => toHostPath(joinPath(toByteString(dir), path));
  const tree: SourceTree = {
    async stat(path) {
      const stats = lstatSync(locate(path), { throwIfNoEntry: false });
      hasLink ||= stats?.isSymbolicLink() === true;
      return stats && { isFolder: stats.isDirectory() };
    },
    names: async (folder) => readdirSync(locate(folder), "latin1").sort(),
  };
  for (const copy of copies) {
    for (const source of copy.sources) await findSources(tree, toByteString(source), copy);
  }
  return hasLink;
}
