/** Turns copies of the context's files into uploads and the steps that use them. */
import { createReadStream } from "node:fs";
import {
  baseName,
  fromByteString,
  IgnorePatterns,
  listKeptPaths,
  toByteString,
  type SourceMatch,
} from "../../domain/core.ts";
import type { CopyStep } from "../../domain/index.ts";
import { hasValidChecksum, isZeroBlock } from "../../formats/tar/tar-header.ts";
import { decompress } from "../../formats/compression/decompress.ts";
import { createUpload, uploadTimes, uploadTree, type Upload } from "./archive.ts";
import {
  addFile,
  toHostPath,
  type ContextFile,
  type ContextFiles,
  type Tree,
} from "./context-files.ts";
import type { ContextCopy } from "./plan.ts";

export interface PackedCopy {
  readonly steps: CopyStep[];
  readonly uploads: Upload[];
  /** Size of the files by the first folder in the context that they come from. */
  readonly sizes: Map<string, number>;
  /** Patterns that match nothing. */
  readonly unmatched: string[];
}

interface Match extends SourceMatch {
  readonly source: string;
}

const BLOCK_BYTES = 512;
const INLINE_MODE = 0o644;
const ROOT = "0:0";

/** Reports whether a file is a tar archive, plain or compressed, whatever its name is. */
async function isArchive({ kind, path, sizeBytes }: ContextFile): Promise<boolean> {
  if (kind !== "file" || sizeBytes === 0) return false;
  let start = Buffer.alloc(0);
  try {
    for await (const bytes of decompress(createReadStream(toHostPath(path)))) {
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

const asFolder = (to: string): string => (to.endsWith("/") ? to : `${to}/`);

/** Packs the sources of one instruction, in their order. */
class CopyPacker {
  readonly packed: PackedCopy = { steps: [], uploads: [], sizes: new Map(), unmatched: [] };
  readonly #copy: ContextCopy;
  readonly #context: ContextFiles;
  readonly #excluded: IgnorePatterns;
  /** The files of the next step. */
  #tree: Tree = new Map();

  constructor(copy: ContextCopy, context: ContextFiles) {
    this.#copy = copy;
    this.#context = context;
    this.#excluded = new IgnorePatterns(copy.exclude);
  }

  async pack(): Promise<void> {
    const { sources, inline, parents, unpacks } = this.#copy;
    const matches = await this.#findAll();
    for (const match of matches) {
      const file = this.#context.read(match.real);
      if (unpacks && (await isArchive(file))) await this.#addArchive(file);
      else await this.#addMatch(match, file);
    }
    for (const { name, content } of inline)
      addFile(this.#tree, toByteString(name), inlineFile(content));
    // Without sources, the step only creates its target. Patterns without a match create nothing.
    const needsStep =
      this.packed.steps.length === 0 && (matches.length > 0 || sources.length === 0);
    const isOneFile = matches.length + inline.length === 1 && !parents && !matches[0]?.isFolder;
    if (this.#tree.size > 0 || (needsStep && !isOneFile)) await this.#endTree(isOneFile);
  }

  async #findAll(): Promise<Match[]> {
    const matches: Match[] = [];
    for (const source of this.#copy.sources) {
      const found = await this.#context.find(source, this.#copy);
      if (found.length === 0) this.packed.unmatched.push(source);
      for (const { path, real, isFolder } of found) matches.push({ path, real, isFolder, source });
    }
    return matches;
  }

  async #addMatch({ path, real, isFolder, source }: Match, file: ContextFile): Promise<void> {
    const above = this.#copy.parents ? listKeptPaths(toByteString(source), path) : [];
    const name = above.pop()?.kept ?? (isFolder ? "" : baseName(path));
    const isCopied = name !== "" && !this.#excluded.ignores(fromByteString(name));
    if (isCopied) {
      for (const { path: folder, kept } of above) {
        if (this.#tree.get(kept)?.kind === "directory") continue;
        addFile(this.#tree, kept, await this.#context.readFolder(folder));
      }
      addFile(this.#tree, name, file);
    }
    if (!isFolder) return;
    await this.#context.addFolder(this.#tree, real, { prefix: name, excluded: this.#excluded });
  }

  async #addArchive({ path }: ContextFile): Promise<void> {
    if (this.#tree.size > 0) await this.#endTree(false);
    const upload = await createUpload(() => createReadStream(toHostPath(path)));
    const { owner, to } = this.#copy;
    const who = owner === undefined ? { keep_owner: true } : { owner };
    this.#addStep([upload], { ...who, upload: upload.hash, sources: ["."], to: asFolder(to) });
  }

  async #endTree(isOneFile: boolean): Promise<void> {
    const tree = this.#tree;
    this.#tree = new Map();
    const { owner = ROOT, to } = this.#copy;
    const [first = ""] = tree.keys();
    const upload = await uploadTree(tree);
    const times = tree.size === 0 ? undefined : await uploadTimes(tree);
    this.#addStep(times === undefined ? [upload] : [upload, times], {
      owner,
      upload: upload.hash,
      ...(times === undefined ? {} : { times: times.hash }),
      ...(isOneFile
        ? { sources: [singleSource(first)], to }
        : { sources: ["."], to: asFolder(to) }),
    });
    const { sizes } = this.packed;
    for (const [name, { sizeBytes }] of tree) {
      const heavy = name.split("/").find((part) => HEAVY.includes(part)) ?? "";
      sizes.set(heavy, (sizes.get(heavy) ?? 0) + sizeBytes);
    }
  }

  #addStep(uploads: readonly Upload[], step: Omit<CopyStep, "type">): void {
    const { at, mode, chmod, partial } = this.#copy;
    this.packed.uploads.push(...uploads);
    this.packed.steps.push({
      type: "copy",
      at,
      ...(mode === undefined ? {} : { mode }),
      ...(chmod === undefined ? {} : { chmod }),
      ...(partial === undefined ? {} : { partial }),
      ...step,
    });
  }
}

/** Names the only file of an archive. A request has no way to spell a name that is not UTF-8. */
function singleSource(name: string): string {
  const text = fromByteString(name);
  return toByteString(text) === name && !text.includes("\\") ? literalName(text) : "*";
}

function inlineFile(text: string): ContextFile {
  const content = Buffer.from(text);
  const about = { path: "", mode: INLINE_MODE, linkName: "", mtimeSeconds: NaN, inode: undefined };
  return { ...about, kind: "file", sizeBytes: content.length, content };
}

/** @throws Error with the reason when a source does not exist or can't be read */
export async function packCopy(copy: ContextCopy, context: ContextFiles): Promise<PackedCopy> {
  const packer = new CopyPacker(copy, context);
  await packer.pack();
  return packer.packed;
}

/** Folders that are large, and that builds make again or do not need. */
const HEAVY = ["node_modules", ".git", ".venv", "venv", "target", "dist", "__pycache__"];
