/**
 * Resolves paths of archive entries inside the image's tree, as a process in the image would:
 * absolute links begin at its root, and `..` stops there. Nothing is created on the host.
 */
import type { LayerLimits } from "../../formats/tar/limits.ts";
import type { NodeMetadata, RootfsTree, TreeNode } from "../rootfs-tree.ts";
import { imageError } from "../../formats/image-error.ts";

/** A directory with its parent. The root has none. */
export interface DirectoryRef {
  readonly node: TreeNode;
  readonly parent: DirectoryRef | undefined;
  readonly name: string;
}

/**
 * Metadata of directories that only exist because of their children: root's, mode 0755, like umoci.
 * umoci uses the time of unpacking. Here it is the epoch, so that builds are reproducible.
 */
export const IMPLIED_DIRECTORY: NodeMetadata = {
  mode: 0o755,
  uid: 0,
  gid: 0,
  mtimeSeconds: 0,
  mtimeNanoseconds: 0,
  xattrs: new Map(),
};

/**
 * Splits an entry's name into components. "." and ".." are resolved in the text, like umoci and
 * docker do, and not behind links. Empty for the root itself.
 * @throws AppError image_refused (nul_in_name, name_too_long)
 */
export function splitName(name: string, limits: LayerLimits): string[] {
  if (name.includes("\0")) {
    throw imageError("nul_in_name", "a name in the layer has a NUL byte", { path: name });
  }
  if (name.length > limits.pathBytes) {
    throw imageError("name_too_long", "a path in the layer is too long", { path: name });
  }
  const parts: string[] = [];
  for (const part of name.split("/")) {
    if (part === "" || part === ".") continue;
    if (part === "..") {
      parts.pop();
      continue;
    }
    if (part.length > limits.nameBytes) {
      throw imageError("name_too_long", "a name in the layer is too long", { path: name });
    }
    parts.push(part);
  }
  return parts;
}

export interface LookupOptions {
  /**
   * Creates missing directories, including the targets of dangling links. Without it, undefined is
   * returned.
   */
  readonly create: boolean;
  /** Reports whether a new directory may replace an entry that is not a directory. */
  readonly mayReplace?: (parent: TreeNode, name: string) => boolean;
  /** Called for each directory that is created. */
  readonly onImplied?: (directory: DirectoryRef) => void;
}

/** A tree that is only searched needs no `addDirectory`. */
type PathTree = Pick<RootfsTree, "root" | "child"> & Partial<Pick<RootfsTree, "addDirectory">>;

export class TreePaths {
  readonly #tree: PathTree;
  readonly #limits: LayerLimits;
  readonly root: DirectoryRef;

  constructor(tree: PathTree, limits: LayerLimits) {
    this.#tree = tree;
    this.#limits = limits;
    this.root = { node: tree.root, parent: undefined, name: "" };
  }

  /**
   * Returns the directory that `parts` names, following symlinks inside the tree.
   * @returns undefined if it does not exist and is not created, or if it is not a directory
   * @throws AppError image_refused (parent_not_directory, link_loop)
   */
  directory(parts: readonly string[], options: LookupOptions): DirectoryRef | undefined {
    let at = this.root;
    let hops = 0;
    const todo = parts.slice().reverse();
    for (let part = todo.pop(); part !== undefined; part = todo.pop()) {
      if (part === "" || part === ".") continue;
      if (part === "..") {
        at = at.parent ?? at;
        continue;
      }
      const child = this.#tree.child(at.node, part);
      if (child === undefined) {
        if (!options.create) return undefined;
        at = this.#implied(at, part, options);
      } else if (child.kind === "directory") at = { node: child, parent: at, name: part };
      else if (child.kind === "symlink") {
        if (++hops > this.#limits.linkHops) throw this.#loop(parts);
        const target = child.target ?? "";
        if (target.startsWith("/")) at = this.root;
        todo.push(...target.split("/").reverse());
      } else if (!options.create) return undefined;
      else if (hops === 0 && options.mayReplace?.(at.node, part) === true) {
        at = this.#implied(at, part, options);
      } else throw this.#notDirectory(parts);
    }
    return at;
  }

  #implied(parent: DirectoryRef, name: string, options: LookupOptions): DirectoryRef {
    const path = { path: name };
    if (name.length > this.#limits.nameBytes) {
      throw imageError("name_too_long", "the target of a link in the layer is too long", path);
    }
    const node = this.#tree.addDirectory?.(parent.node, name, IMPLIED_DIRECTORY);
    if (node === undefined) throw new TypeError("the tree is read-only");
    const directory = { node, parent, name };
    options.onImplied?.(directory);
    return directory;
  }

  #loop(parts: readonly string[]) {
    const path = parts.join("/");
    return imageError("link_loop", "the symlinks above a layer entry form a loop", { path });
  }

  #notDirectory(parts: readonly string[]) {
    const path = parts.join("/");
    return imageError("parent_not_directory", "a layer entry's parent is not a directory", {
      path,
    });
  }
}
