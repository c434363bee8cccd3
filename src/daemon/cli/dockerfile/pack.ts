/** Turns copies of the context's files into uploads and the steps that use them. */
import { createReadStream } from "node:fs";
import { basename, posix } from "node:path";
import { IgnorePatterns } from "../../../domain/core.ts";
import type { BuildStep } from "../../../domain/index.ts";
import { hasValidChecksum, isZeroBlock } from "../../images/tar/tar-header.ts";
import { decompress } from "../../images/source/decompress.ts";
import { createUpload, uploadTree, type Upload } from "./archive.ts";
import { addWithFolders, type ContextFile, type ContextFiles, type Tree } from "./context-files.ts";
import type { ContextCopy } from "./plan.ts";

export interface PackedCopy {
  readonly steps: readonly BuildStep[];
  readonly uploads: readonly Upload[];
  /** Size of the files by the first folder in the context that they come from. */
  readonly sizes: ReadonlyMap<string, number>;
}

interface Match {
  /** Path in the context; a blank one is the context itself. */
  readonly path: string;
  /** Its path in the target, if the folders of the source are kept. */
  readonly kept: string;
  readonly file: ContextFile;
}

const BLOCK_BYTES = 512;
const INLINE_MODE = 0o644;
const ROOT = "0:0";

/** Reports whether a file is a tar archive, plain or compressed, whatever its name is. */
async function isArchive({ kind, path, sizeBytes }: ContextFile): Promise<boolean> {
  if (kind !== "file" || sizeBytes === 0) return false;
  let start = Buffer.alloc(0);
  try {
    for await (const bytes of decompress(createReadStream(path))) {
      start = Buffer.concat([start, bytes]);
      if (start.length >= BLOCK_BYTES) break;
    }
  } catch {
    // Damaged files are copied as they are.
    return false;
  }
  return start.length >= BLOCK_BYTES && !isZeroBlock(start, 0) && hasValidChecksum(start, 0);
}

/** Keeps the daemon from taking characters of a name for a pattern or a variable. */
const literalName = (name: string): string =>
  name.replaceAll(/[*?[]/g, "[$&]").replaceAll("$", String.raw`\$`);

/** @throws Error with the reason when a source does not exist */
async function findAll(copy: ContextCopy, context: ContextFiles): Promise<Match[]> {
  const matches: Match[] = [];
  for (const source of copy.sources) {
    // `./` in the middle of a path marks where the kept folders begin.
    const [, pivot = ""] = /^(.+?)\/\.\//.exec(source) ?? [];
    const before = posix.normalize(pivot.replace(/^\/+/, "") || ".");
    for (const path of await context.find(source)) {
      const kept = before === "." ? path : posix.relative(before, path);
      matches.push({ path, kept, file: await context.read(path) });
    }
  }
  return matches;
}

async function addMatch(
  tree: Tree,
  { path, kept, file }: Match,
  copy: ContextCopy,
  context: ContextFiles,
): Promise<void> {
  const excluded = new IgnorePatterns(copy.exclude);
  if (file.kind === "directory") {
    const prefix = copy.parents ? kept : "";
    if (prefix !== "") addWithFolders(tree, prefix, file);
    await context.addFolder(tree, file, { prefix, excluded });
  } else if (!excluded.ignores(basename(path))) {
    addWithFolders(tree, copy.parents ? kept : basename(path), file);
  }
}

const asFolder = (to: string): string => (to.endsWith("/") ? to : `${to}/`);

/** @throws Error with the reason when a source does not exist or can't be read */
export async function packCopy(copy: ContextCopy, context: ContextFiles): Promise<PackedCopy> {
  const { at, to, owner, mode, partial } = copy;
  const common = {
    type: "copy" as const,
    at,
    ...(mode === undefined ? {} : { mode }),
    ...(partial === undefined ? {} : { partial }),
  };
  const matches = await findAll(copy, context);
  const steps: BuildStep[] = [];
  const uploads: Upload[] = [];
  const tree: Tree = new Map();
  for (const match of matches) {
    if (copy.unpacks && (await isArchive(match.file))) {
      const upload = await createUpload(() => createReadStream(match.file.path));
      uploads.push(upload);
      const who = owner === undefined ? { keep_owner: true } : { owner };
      steps.push({ ...common, ...who, upload: upload.hash, sources: ["."], to: asFolder(to) });
    } else await addMatch(tree, match, copy, context);
  }
  for (const { name, content } of copy.inline) {
    const bytes = Buffer.from(content);
    const file = { kind: "file", path: "", mode: INLINE_MODE, linkName: "" } as const;
    addWithFolders(tree, name, { ...file, sizeBytes: bytes.length, content: bytes });
  }
  const isWhole = matches.length === 0 && copy.inline.length === 0;
  if (tree.size > 0 || steps.length === 0 || isWhole) {
    const upload = await uploadTree(tree);
    uploads.push(upload);
    const [only] = tree.keys();
    const hasOneSource = matches.length + copy.inline.length === 1 && !copy.parents;
    const isSingle = hasOneSource && only !== undefined && matches[0]?.file.kind !== "directory";
    const paths = isSingle
      ? { sources: [literalName(only)], to }
      : { sources: ["."], to: asFolder(to) };
    steps.push({ ...common, owner: owner ?? ROOT, upload: upload.hash, ...paths });
  }
  return { steps, uploads, sizes: sizesByFolder(tree) };
}

function sizesByFolder(tree: Tree): Map<string, number> {
  const sizes = new Map<string, number>();
  for (const [name, { sizeBytes }] of tree) {
    const heavy = name.split("/").find((part) => HEAVY.includes(part)) ?? "";
    sizes.set(heavy, (sizes.get(heavy) ?? 0) + sizeBytes);
  }
  return sizes;
}

/** Folders that are large, and that builds make again or do not need. */
const HEAVY = ["node_modules", ".git", ".venv", "venv", "target", "dist", "__pycache__"];
