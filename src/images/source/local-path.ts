/** Finds the files that a reference to a local image names. */
import { stat } from "node:fs/promises";
import type { LocalReference } from "../../formats/oci/reference.ts";

/**
 * Returns the reference with the path that exists. A path ends at the first colon, as in skopeo,
 * unless nothing is there: names of files may have colons, too.
 */
export async function findLocal(reference: LocalReference): Promise<LocalReference> {
  const { kind, path, select } = reference;
  if (select === undefined) return reference;
  const text = `${path}:${select}`;
  for (let end = path.length; ; end = text.indexOf(":", end + 1)) {
    const isWhole = end === -1;
    const candidate = isWhole ? text : text.slice(0, end);
    if (await isThere(candidate, kind === "oci")) {
      return isWhole || end === text.length - 1
        ? { kind, path: candidate }
        : { kind, path: candidate, select: text.slice(end + 1) };
    }
    if (isWhole) return reference;
  }
}

const isThere = async (path: string, isFolder: boolean): Promise<boolean> =>
  await stat(path).then(
    (found) => found.isDirectory() === isFolder,
    () => false,
  );
