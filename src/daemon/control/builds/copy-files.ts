/** Copies the files of an archive into the guest of a build. */
import {
  AppError,
  CopyLayout,
  absolutePath,
  fileTimesBytes,
  fromByteString,
  joinPath,
  parentPath,
  planCopy,
  readFileTime,
  resolveLinks,
  slicesInTurns,
  toByteString,
  type ArchiveEntry,
  type Archives,
  type Clock,
  type CopyPlan,
  type CopyTarget,
  type GuestAccess,
  type GuestUser,
  type IgnorePatterns,
  type ModeChange,
} from "../../../domain/index.ts";
import { findOwner, type CopyOwner } from "./build-user.ts";
import { GuestTree, fromGuestName, isMounted, toGuestPath } from "./guest-tree.ts";

/** Reads an archive from its beginning, each time. */
type Open = () => Promise<AsyncIterable<Uint8Array>>;

export interface CopyInput {
  readonly access: GuestAccess;
  readonly archives: Archives;
  readonly clock: Pick<Clock, "now" | "sleep">;
  readonly sources: readonly string[];
  /** Absolute, perhaps with a slash at its end. */
  readonly to: string;
  /** If absent, files keep their uid and gid. */
  readonly owner: CopyOwner | undefined;
  readonly exclude: IgnorePatterns | undefined;
  readonly mode: ModeChange | undefined;
}

/** The entries of an archive, and where they go. */
export interface PlannedEntries {
  readonly entries: readonly ArchiveEntry[];
  readonly plan: CopyPlan;
  /** Folders that are not in the archive, under their new names. */
  readonly folders?: readonly ArchiveEntry[];
}

interface PlannedArchive extends PlannedEntries {
  readonly open: Open;
  /** Replaces the times in the archive. */
  readonly times?: Uint8Array | undefined;
}

export const ENTRIES_PER_TURN = 2_000;
/** Requests that the guest's agent works on at once, each in a process. */
const PARALLEL_REQUESTS = 8;

async function inParallel<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  for (let at = 0; at < items.length; at += PARALLEL_REQUESTS) {
    await Promise.all(items.slice(at, at + PARALLEL_REQUESTS).map(work));
  }
}

/** Follows links in the target, so that a copy writes through them, as with docker. */
export async function findTarget({ access, to, sources, exclude }: CopyInput): Promise<CopyTarget> {
  const tree = new GuestTree(access);
  const real = await resolveLinks(tree, toByteString(absolutePath("/", to)));
  const isFolder =
    to.endsWith("/") || sources.length > 1 || (await tree.stat(real))?.isFolder === true;
  return { to: `/${real}`, isFolder, exclude };
}

export async function layOut(
  { clock }: Pick<CopyInput, "clock">,
  { entries, plan, folders = [] }: PlannedEntries,
): Promise<CopyLayout> {
  const layout = new CopyLayout();
  const isCopied = (name: string) => !isMounted(name);
  for (const [at, folder] of folders.entries()) {
    layout.add(folder, at - folders.length, [folder.name].filter(isCopied));
  }
  for await (const some of slicesInTurns(clock, entries.entries(), ENTRIES_PER_TURN)) {
    for (const [at, entry] of some)
      layout.add(entry, at, plan.targets(entry.name).filter(isCopied));
  }
  for await (const some of slicesInTurns(clock, layout.placements, ENTRIES_PER_TURN)) {
    for (const [name, placement] of some) layout.schedule(name, placement);
  }
  return layout;
}

/**
 * Removes each file whose name a folder of the archive takes, and each folder whose name a file
 * takes: tar does neither. A link to a folder counts as that folder, so that /bin stays a link.
 * Only folders that the guest and the archive have in common are read.
 */
async function removeConflicts(
  { access }: CopyInput,
  top: string,
  { placements }: CopyLayout,
): Promise<void> {
  const parents = new Set([top]);
  for (const name of placements.keys()) {
    for (let at = parentPath(name); at !== "" && !parents.has(at); at = parentPath(at)) {
      parents.add(at);
    }
  }
  for (let level = [top]; level.length > 0;) {
    const next: string[] = [];
    await inParallel(level, async (folder) => {
      for (const { name, type, target } of await access.folders.list(toGuestPath(folder))) {
        const path = joinPath(folder, fromGuestName(name));
        const kind = placements.get(path)?.kind ?? (parents.has(path) ? "directory" : undefined);
        if (kind === undefined) continue;
        const isFolder = type === "folder" && (kind === "directory" || target === undefined);
        if (isFolder !== (kind === "directory")) await access.folders.remove(toGuestPath(path));
        else if (isFolder && parents.has(path)) next.push(path);
      }
    });
    level = next;
  }
}

type Edit = (entry: ArchiveEntry, index: number, name: string) => ArchiveEntry;

function createEdit(
  { mode: change, clock }: CopyInput,
  { times }: PlannedArchive,
  owner: Pick<GuestUser, "uid" | "gid"> | undefined,
): Edit {
  const now = Math.floor(clock.now() / 1_000);
  return ({ kind, linkName, mode, uid, gid, mtimeSeconds }, index, name) => ({
    name,
    kind,
    linkName,
    mode: change === undefined || kind === "symlink" ? mode : change(mode, kind === "directory"),
    uid: owner?.uid ?? uid,
    gid: owner?.gid ?? gid,
    mtimeSeconds: times === undefined ? mtimeSeconds : (readFileTime(times, index) ?? now),
  });
}

/** Adds what must follow all passes: hard links, and the times of filled folders. */
async function finish(
  { access, archives }: CopyInput,
  { entries, folders = [] }: PlannedArchive,
  { placements, hardLinks }: CopyLayout,
  edit: Edit,
): Promise<void> {
  const edited = (kind: ArchiveEntry["kind"]): ArchiveEntry[] => {
    const found: ArchiveEntry[] = [];
    for (const [name, { kind: own, index }] of placements) {
      const entry = index < 0 ? folders.at(index) : entries[index];
      if (own === kind && entry !== undefined) found.push(edit(entry, index, name));
    }
    return found;
  };
  const targets = new Map(hardLinks.map(({ name, to }) => [name, to]));
  const links = edited("hardlink").flatMap((link) => {
    const linkName = targets.get(link.name);
    return linkName === undefined ? [] : [{ ...link, linkName }];
  });
  for (const some of [links, edited("directory")]) {
    if (some.length > 0) await access.unpack("/", archives.write(some), { keepOwners: true });
  }
}

export async function unpackPlanned(input: CopyInput, archive: PlannedArchive): Promise<void> {
  const { access, archives } = input;
  const top = archive.plan.folder.slice(1);
  const owner = input.owner && (await findOwner(access, input.owner));
  const layout = await layOut(input, archive);
  const user = owner === undefined ? "" : `${owner.uid}:${owner.gid}`;
  const isNew = await access.folders.make(toGuestPath(top), { user });
  if (!isNew && layout.placements.size > 0) await removeConflicts(input, top, layout);
  const edit = createEdit(input, archive, owner);
  for (const names of layout.passes) {
    const changed = archives.change(await archive.open(), (entry, index) => {
      const name = names.get(index);
      return name === undefined ? undefined : edit(entry, index, name);
    });
    await access.unpack("/", changed, { keepOwners: true });
  }
  await finish(input, archive, layout, edit);
}

/** @throws AppError build_step_failed if the times belong to another archive */
async function readTimes(open: Open, entries: number): Promise<Uint8Array> {
  const times = new Uint8Array(fileTimesBytes(entries));
  let size = 0;
  for await (const bytes of await open()) {
    size += bytes.length;
    if (size > times.length) break;
    times.set(bytes, size - bytes.length);
  }
  if (size === times.length) return times;
  const what = `the upload of times must have ${times.length} bytes for ${entries} entries`;
  throw new AppError("build_step_failed", what);
}

export async function copyUpload(input: CopyInput, open: Open, openTimes?: Open): Promise<void> {
  const entries = await input.archives.list(await open());
  const plan = planCopy(entries, input.sources.map(toByteString), await findTarget(input));
  if ("problem" in plan) throw new AppError("build_step_failed", fromByteString(plan.problem));
  const times = openTimes && (await readTimes(openTimes, entries.length));
  await unpackPlanned(input, { open, entries, plan, times });
}
