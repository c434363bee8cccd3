/**
 * Applies layers by the rules of the OCI image-spec ("layer.md", applying changesets), entry by
 * entry. Where the specification is vague, it behaves like `umoci unpack`: an entry never changes
 * its parent's time; a whiteout hides only entries of lower layers, wherever it stands in its
 * layer; a directory that replaces a directory keeps its children.
 */
import { AUFS_LINKS, AufsLinks } from "./aufs-links.ts";
import { Dropped } from "../../formats/tar/dropped.ts";
import type { DirectoryRef } from "./tree-path.ts";
import type { FileSink, TarEntry, TarHandler } from "../../formats/tar/tar-entry.ts";
import type { LayerLimits } from "../../formats/tar/limits.ts";
import type { NodeMetadata, RootfsTree, TreeNode } from "../rootfs-tree.ts";
import { withLocation, readableName, imageError } from "../../formats/image-error.ts";
import { PackageNotes } from "./package-notes.ts";
import { IMPLIED_DIRECTORY, splitName, TreePaths } from "./tree-path.ts";

const WHITEOUT = ".wh.";
const OPAQUE = ".wh..wh..opq";
/** Prefix of aufs' internal files, which other builders and runtimes skip as well. */
const AUFS = ".wh..wh.";

export interface OverlayCounts {
  entries: number;
  /** Bytes of file data without holes. */
  bytes: number;
}

export class Overlay implements TarHandler {
  readonly counts: OverlayCounts = { entries: 0, bytes: 0 };
  readonly dropped = new Dropped();
  readonly notes = new PackageNotes();
  /** Name of the layer's last entry. */
  last: string | undefined;
  readonly #tree: RootfsTree;
  readonly #limits: LayerLimits;
  readonly #paths: TreePaths;
  /** By directory: names that this layer has added, including parents of entries. */
  #upper = new Map<TreeNode, Set<string>>();
  /** Parent of the last entry. The next entry is usually in the same directory. */
  #lastParent: { key: string; directory: DirectoryRef } | undefined;
  #aufs: AufsLinks;

  constructor(tree: RootfsTree, limits: LayerLimits) {
    this.#tree = tree;
    this.#limits = limits;
    this.#paths = new TreePaths(tree, limits);
    this.#aufs = new AufsLinks(limits.aufsBytes);
    // Default metadata for the root, until a layer describes it.
    tree.setMetadata(tree.root, IMPLIED_DIRECTORY);
  }

  /** Begins a layer. All existing entries then belong to lower layers. */
  startLayer(): void {
    this.#upper = new Map();
    this.#lastParent = this.last = undefined;
    this.#aufs = new AufsLinks(this.#limits.aufsBytes);
  }

  /** @throws AppError image_refused with the reason, image_too_large (too_many_entries) */
  entry(entry: TarEntry): FileSink | undefined {
    this.last = entry.name;
    try {
      return this.#apply(entry);
    } catch (error) {
      throw withLocation(error, { path: entry.name });
    }
  }

  #apply(entry: TarEntry): FileSink | undefined {
    this.counts.entries++;
    if (this.counts.entries > this.#limits.entries) {
      throw imageError(
        "too_many_entries",
        `the image has more than ${this.#limits.entries} entries`,
        {
          path: entry.name,
        },
      );
    }
    const parts = splitName(entry.name, this.#limits);
    const base = parts.pop();
    if (base === undefined) return this.#describeRoot(entry);
    if (parts.some((part) => part.startsWith(AUFS))) return this.#aufsFile(parts, base, entry);
    if (base.startsWith(WHITEOUT)) return this.#whiteout(parts, base, entry.name);
    const parent = this.#resolveParent(parts);
    return this.#put(parent, base, entry);
  }

  #aufsFile(parts: readonly string[], base: string, entry: TarEntry): FileSink {
    this.dropped.add("aufs", () => readableName(entry.name));
    const isLinked = parts.length === 1 && parts[0] === AUFS_LINKS && entry.kind === "file";
    const kept = isLinked && this.#aufs.add(base, toMetadata(entry), entry.sizeBytes);
    return kept || DISCARD;
  }

  #describeRoot(entry: TarEntry): undefined {
    if (entry.kind !== "directory") {
      throw imageError("root_not_directory", "the layer changes the type of the root directory", {
        path: entry.name,
      });
    }
    this.#tree.setMetadata(this.#tree.root, toMetadata(entry));
    return undefined;
  }

  #resolveParent(parts: readonly string[]): DirectoryRef {
    const key = parts.join("/");
    if (this.#lastParent?.key === key) return this.#lastParent.directory;
    const directory = this.#paths.directory(parts, {
      create: true,
      // A later layer may leave out the directory that replaces a file.
      mayReplace: (parent, name) => this.#upper.get(parent)?.has(name) !== true,
      onImplied: (made) => {
        this.#markUpper(made);
      },
    });
    if (directory === undefined) {
      throw imageError("parent_not_directory", "a layer entry's parent is not a directory", {
        path: key,
      });
    }
    this.#lastParent = { key, directory };
    return directory;
  }

  #put(parent: DirectoryRef, name: string, entry: TarEntry): FileSink | undefined {
    const tree = this.#tree;
    const existing = tree.child(parent.node, name);
    const metadata = toMetadata(entry);
    if (existing !== undefined && !(existing.kind === "directory" && entry.kind === "directory")) {
      this.#forgetPaths(existing);
    }
    this.#markUpper({ node: parent.node, parent, name });
    switch (entry.kind) {
      case "file": {
        const writer = tree.addFile(parent.node, name, metadata, entry.sizeBytes);
        return this.#counted(this.notes.keep(entry.name, writer));
      }
      case "directory":
        tree.addDirectory(parent.node, name, metadata);
        break;
      case "symlink":
        tree.addSymlink(parent.node, name, metadata, this.#linkTarget(entry));
        break;
      case "hardlink":
        this.#putLink(parent, name, entry);
        break;
      case "fifo":
        tree.addFifo(parent.node, name, metadata);
        break;
      default:
        tree.addDevice(parent.node, name, metadata, {
          kind: entry.kind,
          major: entry.deviceMajor,
          minor: entry.deviceMinor,
        });
    }
    return undefined;
  }

  #counted(writer: FileSink): FileSink {
    const { counts } = this;
    return {
      write(bytes) {
        counts.bytes += bytes.length;
        writer.write(bytes);
      },
      skip: (bytes) => {
        writer.skip(bytes);
      },
      end: () => {
        writer.end();
      },
    };
  }

  #linkTarget(entry: TarEntry): string {
    const { linkName: target, name: path } = entry;
    if (target === "") throw imageError("empty_link", "a symlink in the layer is empty", { path });
    if (target.includes("\0")) {
      throw imageError("nul_in_name", "a link target in the layer has a NUL byte", { path });
    }
    if (target.length > this.#limits.pathBytes) {
      throw imageError("name_too_long", "a link target in the layer is too long", { path });
    }
    return target;
  }

  /**
   * The last component of the target is not followed, because a hard link may point to a symlink.
   */
  #putLink(parent: DirectoryRef, name: string, entry: TarEntry): void {
    const path = entry.name;
    const parts = splitName(entry.linkName, this.#limits);
    if (parts[0] === AUFS_LINKS && parts.length === 2) {
      this.#putAufsLink(parent, name, parts[1], path);
      return;
    }
    const base = parts.pop();
    const directory = base === undefined ? undefined : this.#lookUp(parts);
    const target =
      directory === undefined || base === undefined
        ? undefined
        : this.#tree.child(directory.node, base);
    const itself = directory?.node === parent.node && base === name;
    if (base === undefined || target?.kind === "directory") {
      throw imageError("hardlink_to_directory", "a hard link in the layer names a directory", {
        path,
      });
    }
    // GNU tar writes a file that is named twice as a link to itself.
    if (target !== undefined && itself) return;
    if (target === undefined) {
      throw imageError("hardlink_missing_target", "a hard link in the layer names no entry", {
        path,
      });
    }
    const replaced = this.#tree.child(parent.node, name);
    for (let at = directory; at !== undefined; at = at.parent) {
      if (at.node !== replaced) continue;
      throw imageError(
        "hardlink_missing_target",
        "a hard link in the layer replaces what it names",
        {
          path,
        },
      );
    }
    this.#tree.addLink(parent.node, name, target);
  }

  #putAufsLink(parent: DirectoryRef, name: string, target: string | undefined, path: string): void {
    const file = this.#aufs.find(target);
    if (file === undefined) {
      const message = `a hard link names a file of aufs that is missing or does not fit into memory`;
      throw imageError("hardlink_missing_target", message, { path });
    }
    if (file.node !== undefined && file.node.linkCount > 0) {
      this.#tree.addLink(parent.node, name, file.node);
      return;
    }
    const writer = this.#tree.addFile(parent.node, name, file.metadata, file.sizeBytes);
    file.copyTo(this.#counted(writer), writer);
  }

  #lookUp(parts: readonly string[]): DirectoryRef | undefined {
    return this.#paths.directory(parts, { create: false });
  }

  #whiteout(parts: readonly string[], base: string, path: string): FileSink {
    const name = base.slice(WHITEOUT.length);
    if (name === "" || name === "." || name === "..") {
      this.dropped.add("whiteouts", () => readableName(path));
      return DISCARD;
    }
    const directory = this.#lookUp(parts);
    if (base === OPAQUE) {
      if (directory !== undefined) this.#hideLower(directory.node);
    } else if (directory !== undefined && this.#tree.child(directory.node, name) !== undefined) {
      this.#hideEntry(directory.node, name);
    } else if (base.startsWith(AUFS)) this.dropped.add("aufs", () => readableName(path));
    return DISCARD;
  }

  #hideLower(directory: TreeNode): void {
    for (const [name] of [...this.#tree.children(directory)]) this.#hideEntry(directory, name);
  }

  /**
   * Hides an entry of lower layers. In a directory that this layer has touched, this layer's
   * entries stay.
   */
  #hideEntry(directory: TreeNode, name: string): void {
    const node = this.#tree.child(directory, name);
    if (node === undefined) return;
    if (this.#upper.get(directory)?.has(name) === true) {
      if (node.kind === "directory") this.#hideLower(node);
      return;
    }
    this.#forgetPaths(node);
    this.#tree.remove(directory, name);
  }

  /** Clears cached paths before a directory or link is removed. */
  #forgetPaths(node: TreeNode): void {
    if (node.kind === "directory" || node.kind === "symlink") this.#lastParent = undefined;
  }

  /** Marks the entry and its parent directories as belonging to this layer. */
  #markUpper(entry: DirectoryRef): void {
    let { name } = entry;
    for (let at = entry.parent; at !== undefined; at = at.parent) {
      let names = this.#upper.get(at.node);
      if (names === undefined) this.#upper.set(at.node, (names = new Set()));
      if (names.has(name)) return;
      names.add(name);
      name = at.name;
    }
  }
}

/** Receives the content of entries that are not kept. */
const DISCARD: FileSink = {
  write: () => undefined,
  skip: () => undefined,
  end: () => undefined,
};

function toMetadata(entry: TarEntry): NodeMetadata {
  return {
    mode: entry.mode,
    uid: entry.uid,
    gid: entry.gid,
    mtimeSeconds: entry.mtimeSeconds,
    mtimeNanoseconds: entry.mtimeNanoseconds,
    xattrs: entry.xattrs,
  };
}
