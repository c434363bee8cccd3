/** Resolves the symbolic links in paths of a guest, one part of a path after the other. */
import { isAppError } from "../../base/errors.ts";
import type { GuestFile } from "./guest-access.ts";

/** The kernel's limit for one path. */
const MAX_LINKS = 40;

/**
 * Creates a function that gives the absolute path at which a path ends. A broken link ends at the
 * path that is missing. Links are read only once, so use the function for a single operation.
 * @param stat describes a link itself
 * @param known entries that need not be read again
 */
export function createLinkResolver(
  stat: (path: string) => Promise<{ readonly target?: string | undefined }>,
  known: readonly GuestFile[] = [],
): (path: string) => Promise<string> {
  const targets = new Map(known.map(({ path, target }) => [path, target]));
  const readLink = async (path: string): Promise<string | undefined> => {
    if (targets.has(path)) return targets.get(path);
    const found = await stat(path).catch((error: unknown) => {
      if (isAppError(error, "file_not_found") || isAppError(error, "file_failed")) return undefined;
      throw error;
    });
    targets.set(path, found?.target);
    return found?.target;
  };
  return async (path) => {
    const rest = path.split("/");
    let resolved: string[] = [];
    let links = 0;
    for (let part = rest.shift(); part !== undefined; part = rest.shift()) {
      if (part === "..") resolved.pop();
      if (part === "" || part === "." || part === "..") continue;
      const target =
        links < MAX_LINKS ? await readLink(["", ...resolved, part].join("/")) : undefined;
      if (target === undefined) {
        resolved.push(part);
        continue;
      }
      links++;
      if (target.startsWith("/")) resolved = [];
      rest.unshift(...target.split("/"));
    }
    return `/${resolved.join("/")}`;
  };
}
