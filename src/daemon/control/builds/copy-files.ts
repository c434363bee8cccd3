/** Copies files into the guest of a build: from an uploaded archive, or from another guest. */
import {
  AppError,
  IgnorePatterns,
  absolutePath,
  isPattern,
  parseCopyPattern,
  planCopy,
  type Archives,
  type GuestAccess,
  type GuestFile,
} from "../../../domain/index.ts";
import { findUser } from "./build-user.ts";

type Source = AsyncIterable<Uint8Array>;

export interface CopyInput {
  readonly access: GuestAccess;
  readonly archives: Archives;
  readonly sources: readonly string[];
  /** Absolute, perhaps with a slash at its end. */
  readonly to: string;
  /** If absent, files keep their uid and gid. */
  readonly owner?: string;
  readonly exclude?: IgnorePatterns;
  readonly mode?: number;
}

/** Links followed on the way to a copied file. */
const MAX_LINKS = 20;

/** Archives have names as bytes. */
const asBytes = (text: string): string => Buffer.from(text).toString("latin1");
const asText = (bytes: string): string => Buffer.from(bytes, "latin1").toString();

async function unpackTo(
  { access, archives, sources, to, owner, mode, exclude }: CopyInput,
  open: () => Promise<Source>,
): Promise<void> {
  const path = absolutePath("/", to);
  const entries = await archives.list(await open());
  const isFolder =
    to.endsWith("/") ||
    sources.length > 1 ||
    (await access.stat(path).then(
      ({ type }) => type === "folder",
      () => false,
    ));
  const plan = planCopy(entries, sources.map(asBytes), {
    to: asBytes(path),
    isFolder,
    ...(exclude === undefined ? {} : { exclude }),
  });
  if (typeof plan === "string") throw new AppError("build_step_failed", asText(plan));
  const user = owner === undefined ? undefined : await findUser(access, owner);
  const maker = user === undefined ? "" : `${user.uid}:${user.gid}`;
  await access.folders.make(asText(plan.folder), { user: maker });
  const turns = Math.max(0, ...entries.map(({ name }) => plan.targets(name).length));
  for (let turn = 0; turn < turns; turn++) {
    const rename = (name: string) => plan.targets(name)[turn];
    const change = {
      rename,
      ...(user === undefined ? {} : { owner: { uid: user.uid, gid: user.gid } }),
      ...(mode === undefined ? {} : { mode }),
    };
    const changed = archives.change(await open(), change);
    await access.unpack("/", changed, { keepOwners: true });
  }
}

/** @param open reads the archive from its beginning, each time */
export const copyUpload = (input: CopyInput, open: () => Promise<Source>): Promise<void> =>
  unpackTo(input, open);

/** Finds the paths that a pattern names. Without wildcards it names itself. */
async function expandPattern(from: GuestAccess, source: string): Promise<string[]> {
  let found = ["/"];
  for (const part of absolutePath("/", source).slice(1).split("/")) {
    if (!isPattern(part)) {
      found = found.map((folder) => absolutePath(folder, part));
      continue;
    }
    const pattern = parseCopyPattern(asBytes(part));
    const lists = await Promise.all(found.map((folder) => from.folders.list(folder)));
    found = lists.flat().flatMap(({ name, path }) => (pattern.test(asBytes(name)) ? [path] : []));
  }
  return found;
}

/** Resolves symbolic links: a link's target is copied, not the link. */
async function followed(from: GuestAccess, path: string): Promise<GuestFile> {
  let file = await from.stat(path);
  for (let links = 0; file.target !== undefined; links++) {
    if (links === MAX_LINKS) throw new AppError("build_step_failed", `${path} leads to itself`);
    file = await from.stat(
      absolutePath(file.path.slice(0, file.path.lastIndexOf("/")), file.target),
    );
  }
  return file;
}

/** Copies from another guest, of which paths are absolute. */
export async function copyBetween(input: CopyInput, from: GuestAccess): Promise<void> {
  const paths: string[] = [];
  for (const source of input.sources) {
    const found = await expandPattern(from, source);
    if (found.length === 0) {
      throw new AppError("build_step_failed", `there is no ${source} in the other stage`);
    }
    paths.push(...found);
  }
  const isMany = paths.length > 1 && !input.to.endsWith("/");
  for (const path of paths) {
    const file = await followed(from, path);
    const name = (text: string) => absolutePath("/", text).split("/").at(-1) ?? "";
    const to = isMany ? `${input.to}/` : input.to;
    const isRenamed = file.type !== "folder" && name(path) !== name(file.path);
    const isFolder = to.endsWith("/") || (isRenamed && (await isFolderAt(input.access, to)));
    // The archive has the name of the link's target.
    const own = isRenamed && isFolder ? absolutePath(to, name(path)) : to;
    const sources = [path === "/" ? "." : name(file.path)];
    await unpackTo({ ...input, sources, to: own }, () => from.pack(file.path));
  }
}

const isFolderAt = (access: GuestAccess, path: string): Promise<boolean> =>
  access.stat(path).then(
    ({ type }) => type === "folder",
    () => false,
  );
