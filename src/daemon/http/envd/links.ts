/** Resolves symbolic links of a guest to absolute paths, as E2B's clients expect their targets. */
import { createLinkResolver, type GuestAccess, type GuestFile } from "../../../domain/index.ts";

/** Gives each link the path at which it ends. A broken link ends at the path that is missing. */
export async function resolveLinks(
  access: Pick<GuestAccess, "stat">,
  files: readonly GuestFile[],
): Promise<GuestFile[]> {
  // Links of one folder mostly lead through the same folders, or to each other.
  const resolve = createLinkResolver((path) => access.stat(path), files);
  const all: GuestFile[] = [];
  for (const file of files) {
    all.push(file.target === undefined ? file : { ...file, target: await resolve(file.path) });
  }
  return all;
}
