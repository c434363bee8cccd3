/** Copies files from the guest of an earlier stage into the guest of a build. */
import { createHash } from "node:crypto";
import {
  AppError,
  IgnorePatterns,
  STAGING_DIR,
  baseName,
  cleanName,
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
  type CopyTarget,
  type GuestAccess,
  slicesInTurns,
} from "../../../domain/index.ts";
import {
  findTarget,
  unpackPlanned,
  type CopyInput,
  ENTRIES_PER_TURN,
  layOut,
  type PlannedEntries,
} from "./copy-files.ts";
import { GuestTree, isMounted, toGuestPath } from "./guest-tree.ts";
import { sha256 } from "./step-cache.ts";

export type ScanDeps = Pick<CopyInput, "archives" | "clock">;

/** The parts of a step that choose the files of a stage. */
export interface StageSelection {
  /** Absolute paths in the stage. A pattern may match nothing. */
  readonly sources: readonly string[];
  readonly exclude: readonly string[];
  readonly parents: boolean;
}

export interface StageFiles {
  /** Computed on the host, because a guest could claim the digest of another stage's files. */
  readonly digest: string;
  /** @returns false if the guest has now sent other bytes than those of the digest */
  copy(input: CopyInput): Promise<boolean>;
}

/** Stands for the real target, which is known only in the guest that receives the files. */
const ANY_TARGET = { to: "/target", isFolder: true };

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
  const paths = all.has("") ? await tree.names("") : [...all].filter((path) => !isCovered(path));
  const groups: string[][] = [];
  let bytes = MAX_PATHS_BYTES;
  for (const path of paths.map(toGuestPath).filter((path) => path !== STAGING_DIR)) {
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

/** An archive that a guest packs again for each reading. */
class GuestArchive {
  readonly #pack: () => Promise<AsyncIterable<Uint8Array>>;
  readonly #hashes = new Set<string>();
  #unfinished = 0;

  constructor(access: GuestAccess, paths: readonly string[]) {
    this.#pack = () => access.packAll(paths);
  }

  /** Reports whether all readings have had the same bytes. */
  get isStable(): boolean {
    return this.#unfinished === 0 && this.#hashes.size === 1;
  }

  open = async (): Promise<AsyncIterable<Uint8Array>> => this.#hash(await this.#pack());

  async *#hash(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const hash = createHash("sha256");
    this.#unfinished++;
    for await (const bytes of source) {
      hash.update(bytes);
      yield bytes;
    }
    this.#hashes.add(hash.digest("hex"));
    this.#unfinished--;
  }
}

function planTarget(
  selections: readonly CopySelection[],
  folders: readonly ArchiveEntry[],
  target: CopyTarget,
) {
  const { targets, folder } = planSelections(selections, target);
  // The archive of /etc has the guest's own host name, which would change every digest.
  const namesMount = selections.some(({ from }) => isMounted(from));
  const isCopied = (name: string) => namesMount || !isMounted(cleanName(name) ?? "");
  return {
    plan: { folder, targets: (name: string) => (isCopied(name) ? targets(name) : []) },
    folders: folders.map((folder) => ({
      ...folder,
      name: joinPath(target.to.slice(1), folder.name),
    })),
  };
}

/**
 * Hashes what a copy writes: names, data, modes, owners and links, but neither times nor order.
 * @param archive its entries need their digests
 */
async function digestCopy(clock: CopyInput["clock"], archive: PlannedEntries): Promise<string> {
  const { entries, folders = [] } = archive;
  const { placements, hardLinks } = await layOut({ clock }, archive);
  const getEntry = (index: number) => (index < 0 ? folders.at(index) : entries[index]);
  const linkTargets = new Map(hardLinks.map(({ name, to }) => [name, to]));
  /** The archive's order decides which hard link has the data, so a file gets its least name. */
  const leastNames = new Map<string, string>();
  const hash = createHash("sha256");
  for await (const names of slicesInTurns(clock, [...placements.keys()].sort(), ENTRIES_PER_TURN)) {
    for (const name of names) {
      const { index = 0, dataIndex = 0 } = placements.get(name) ?? {};
      const file = linkTargets.get(name) ?? name;
      if (!leastNames.has(file)) leastNames.set(file, name);
      const data = getEntry(dataIndex);
      const access = [data, getEntry(index)].map((entry) => [entry?.mode, entry?.uid, entry?.gid]);
      const content = [data?.kind, data?.linkName, data?.digest];
      hash.update(JSON.stringify([name, leastNames.get(file), content, access]));
    }
  }
  return hash.digest("hex");
}

/** Lists and hashes the selected files. @throws AppError build_step_failed */
export async function scanStage(
  { archives, clock }: ScanDeps,
  from: GuestAccess,
  { sources, parents, exclude: patterns }: StageSelection,
): Promise<StageFiles> {
  const tree = new GuestTree(from);
  const exclude = new IgnorePatterns(patterns.map(toByteString));
  const { selections, folders: above } = await select(tree, sources, parents);
  const folders: ArchiveEntry[] = [];
  for (const [kept, path] of above) {
    if (!exclude.ignores(kept)) folders.push(await describeFolder(tree, path, kept));
  }
  const anywhere = planTarget(selections, folders, { ...ANY_TARGET, exclude });
  const groups: { archive: GuestArchive; entries: readonly ArchiveEntry[]; digest: string }[] = [];
  for (const paths of await groupPaths(tree, selections)) {
    const archive = new GuestArchive(from, paths);
    const entries = await archives.list(await archive.open(), { withDigests: true });
    groups.push({ archive, entries, digest: await digestCopy(clock, { ...anywhere, entries }) });
  }
  // A single file may take the target's name, unlike the only file of a folder.
  const isOneFile = selections.length === 1 && selections[0]?.isFolder === false;
  return {
    digest: sha256([isOneFile, groups.map(({ digest }) => digest)]),
    async copy(input) {
      const { to, isFolder } = await findTarget(input);
      const planned = planTarget(selections, folders, {
        to,
        isFolder: isFolder || parents,
        exclude,
      });
      for (const { archive, entries } of groups) {
        await unpackPlanned(input, { ...planned, open: archive.open, entries });
      }
      return groups.every(({ archive }) => archive.isStable);
    },
  };
}
