/** Resolves symbolic links of a guest to absolute paths, as E2B's clients expect their targets. */
import { posix } from "node:path";
import { isAppError, type GuestAccess, type GuestFile } from "../../../domain/index.ts";

/** The kernel's limit for one path. */
const MAX_LINKS = 40;

/** Gives each link the path at which it ends. A broken link ends at the path that is missing. */
export async function resolveLinks(
  access: Pick<GuestAccess, "stat">,
  files: readonly GuestFile[],
): Promise<GuestFile[]> {
  // Links of one folder mostly lead through the same folders, or to each other.
  const targets = new Map(files.map(({ path, target }) => [path, target]));
  const readLink = async (path: string): Promise<string | undefined> => {
    if (targets.has(path)) return targets.get(path);
    const found = await access.stat(path).catch((error: unknown) => {
      if (isAppError(error, "file_not_found") || isAppError(error, "file_failed")) return undefined;
      throw error;
    });
    targets.set(path, found?.target);
    return found?.target;
  };
  const resolve = async (path: string): Promise<string> => {
    const rest = path.split("/");
    let resolved = "/";
    let links = 0;
    for (let part = rest.shift(); part !== undefined; part = rest.shift()) {
      const next = posix.join(resolved, part);
      const target = next === "/" || links >= MAX_LINKS ? undefined : await readLink(next);
      if (target === undefined) {
        resolved = next;
        continue;
      }
      links++;
      if (target.startsWith("/")) resolved = "/";
      rest.unshift(...target.split("/"));
    }
    return resolved;
  };
  const all: GuestFile[] = [];
  for (const file of files) {
    all.push(file.target === undefined ? file : { ...file, target: await resolve(file.path) });
  }
  return all;
}
