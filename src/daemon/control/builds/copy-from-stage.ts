/** Copies files from the guest of an earlier stage into the guest of a build. */
import {
  AppError,
  STAGING_DIR,
  baseName,
  findSources,
  isPattern,
  joinPath,
  listKeptPaths,
  parentPath,
  planSelections,
  resolveLinks,
  toByteString,
  type ArchiveEntry,
  type CopySelection,
  type GuestAccess,
} from "../../../domain/index.ts";
import { findTarget, unpackPlanned, type CopyInput } from "./copy-files.ts";
import { GuestTree, toGuestPath } from "./guest-tree.ts";

/** Paths that one call of `packAll` takes. */
const MAX_PATHS_BYTES = 16_000;

interface Selected {
  readonly selections: CopySelection[];
  /** Folders that `parents` keeps above the selections: their paths in the stage, by new name. */
  readonly folders: Map<string, string>;
}

/** @throws AppError build_step_failed if a source without wildcards does not exist */
async function select(
  tree: GuestTree,
  sources: readonly string[],
  parents: boolean,
): Promise<Selected> {
  const selected: Selected = { selections: [], folders: new Map() };
  for (const text of sources) {
    const source = toByteString(text);
    const matches = await findSources(tree, source, { parents });
    if (matches.length === 0 && !isPattern(source)) {
      throw new AppError("build_step_failed", `there is no ${text} in the other stage`);
    }
    for (const { path, real, isFolder } of matches) {
      if (`/${real}` === STAGING_DIR) continue;
      const above = parents ? listKeptPaths(source, path) : [];
      const name = above.pop()?.kept ?? (isFolder ? "" : baseName(path));
      selected.selections.push({ from: real, isFolder, name });
      for (const { path: folder, kept } of above) selected.folders.set(kept, folder);
    }
  }
  return selected;
}

/** Groups the paths to pack, without those inside others. The root is packed by its entries. */
async function groupPaths(
  tree: GuestTree,
  selections: readonly CopySelection[],
): Promise<string[][]> {
  const all = new Set(selections.map(({ from }) => from));
  const isCovered = (path: string): boolean =>
    path !== "" && (all.has(parentPath(path)) || isCovered(parentPath(path)));
  const paths = all.has("") ? await tree.names("") : [...all].filter((one) => !isCovered(one));
  const groups: string[][] = [];
  let bytes = MAX_PATHS_BYTES;
  for (const path of paths.map(toGuestPath).filter((one) => one !== STAGING_DIR)) {
    const size = Buffer.byteLength(path) + 1;
    bytes += size;
    if (bytes > MAX_PATHS_BYTES) {
      groups.push([]);
      bytes = size;
    }
    groups.at(-1)?.push(path);
  }
  return groups;
}

async function describeFolder(tree: GuestTree, path: string, name: string): Promise<ArchiveEntry> {
  const file = await tree.file(await resolveLinks(tree, path));
  const { mode = 0o755, uid = 0, gid = 0, modifiedMs = 0 } = file ?? {};
  const mtimeSeconds = Math.floor(modifiedMs / 1_000);
  return { name, kind: "directory", linkName: "", mode, uid, gid, mtimeSeconds };
}

/** Sources are absolute paths in the stage. A pattern may match nothing. */
export async function copyFromStage(
  input: CopyInput,
  from: GuestAccess,
  { parents }: { readonly parents: boolean },
): Promise<void> {
  const tree = new GuestTree(from);
  const { selections, folders: above } = await select(tree, input.sources, parents);
  const target = await findTarget(input);
  const plan = planSelections(selections, { ...target, isFolder: target.isFolder || parents });
  const folders: ArchiveEntry[] = [];
  for (const [kept, path] of above) {
    if (input.exclude?.ignores(kept) === true) continue;
    folders.push(await describeFolder(tree, path, joinPath(target.to.slice(1), kept)));
  }
  for (const paths of await groupPaths(tree, selections)) {
    const open = () => from.packAll(paths);
    const entries = await input.archives.list(await open());
    await unpackPlanned(input, { open, entries, plan, folders });
  }
}
