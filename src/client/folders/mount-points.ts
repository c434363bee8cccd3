/**
 * Keeps the mounts inside a served folder. The guest's kernel detaches a mount when a name on the
 * way to it is invalidated, is missing, or gets another id. So these nodes are pinned: each keeps
 * its id when the host replaces its file, and exists without a file.
 */
import { type BigIntStats, readFileSync, renameSync, writeFileSync } from "node:fs";
import { z } from "zod";
import { type PlaceEntry, findMoved } from "./folder-search.ts";
import type { FileNode, FolderTree } from "./folder-tree.ts";
import { errnoError } from "./fuse-messages.ts";

interface Place {
  readonly parent: FileNode;
  readonly name: string;
}

/** Its node has the place of the host's file, or `home` if there is none. */
interface Pin {
  readonly node: FileNode;
  /** At the guest's start. A folder has none if a pinned folder was only moved into it. */
  readonly path?: string;
  /** A mount follows a folder that the host renames, but returns to a new folder in this place. */
  home: Place;
  /** Where the guest's kernel has the entry. */
  shown: Place;
}

const bigint = z.coerce.bigint();
const placeSchema = z.object({ parent: bigint, name: z.string() });
const pinsSchema = z.array(
  z.object({
    node: z.object({
      id: bigint,
      inode: bigint,
      birth: bigint,
      generation: bigint,
      isFolder: z.boolean(),
    }),
    path: z.string().optional(),
    home: placeSchema,
    shown: placeSchema,
  }),
);

const isAt = (place: Partial<Place>, parent: FileNode, name: string): boolean =>
  place.parent === parent && place.name === name;

const toPinPath = (names: readonly string[]): string => `/${names.join("/")}`;

export class MountPoints {
  /** Called when a pinned node has got another place or file. */
  onChange: (node: FileNode) => void = () => undefined;
  readonly #tree: FolderTree;
  readonly #file: string | undefined;
  readonly #pins = new Map<FileNode, Pin>();
  /** The paths of the mount points and of the folders above them. */
  readonly #wanted = new Set<string>();
  #saved = "[]";

  /** @param file keeps the pins for the client's next process */
  constructor(tree: FolderTree, file?: string) {
    this.#tree = tree;
    this.#file = file;
    if (file !== undefined) this.#load(file);
  }

  get isEmpty(): boolean {
    return this.#pins.size === 0;
  }

  /** Takes the paths of the mount points, without links. */
  expect(paths: readonly (readonly string[])[]): void {
    for (const names of paths)
      for (let end = 1; end <= names.length; end++)
        this.#wanted.add(toPinPath(names.slice(0, end)));
    // A guest could avoid the look-ups that pin. After a restart of the client, it has made them.
    for (const names of this.isEmpty ? paths : [])
      names.reduce<FileNode | undefined>((parent, name) => {
        const stats = parent && this.#tree.tryStat(parent, name);
        return stats && this.find(parent, name, stats);
      }, this.#tree.root);
  }

  /** Returns the node that was pinned at this path, wherever it is now. */
  findAtPath(names: readonly string[]): FileNode | undefined {
    const path = toPinPath(names);
    for (const pin of this.#pins.values()) if (pin.path === path) return pin.node;
    return undefined;
  }

  /** Returns the pinned node of this file. Without a birth, a file may only have got its inode. */
  findSame({ inode, birth }: Pick<FileNode, "inode" | "birth">): FileNode | undefined {
    for (const node of this.#pins.keys())
      if (node.inode === inode && node.birth === birth && (node.isFolder || birth !== 0n))
        return node;
    return undefined;
  }

  /** Returns the pinned node that the guest must get for this name. */
  find(parent: FileNode, name: string, stats: BigIntStats | undefined): FileNode | undefined {
    if (stats !== undefined) this.#pinIfWanted(parent, name, stats);
    const pins = [...this.#pins.values()];
    const moved = stats && this.#findFolder(stats);
    const hasEntry = ({ node, shown }: Pin) =>
      isAt(node, parent, name) || isAt(shown, parent, name);
    if (!moved && !pins.some((pin) => hasEntry(pin) || isAt(pin.home, parent, name)))
      return undefined;
    this.settle(moved && { parent, name });
    return (pins.find(({ shown }) => isAt(shown, parent, name)) ?? pins.find(hasEntry))?.node;
  }

  place: PlaceEntry = (parent, name, stats) =>
    this.find(parent, name, stats) ?? this.#tree.place(parent, name, stats);

  listNames = (folder: FileNode): string[] =>
    [...this.#pins.keys()].filter(({ parent }) => parent === folder).map(({ name }) => name);

  listShown = (folder: FileNode): string[] =>
    [...this.#pins.values()]
      .flatMap(({ node, shown }) => [node, shown])
      .filter(({ parent }) => parent === folder)
      .map(({ name }) => name);

  /** Whether the node's entry holds for as long as the guest runs. */
  isPermanent = (node: FileNode): boolean => this.#pins.get(node)?.path !== undefined;

  /** Notes that the guest gets the node under this name. */
  noteShown(node: FileNode, shown: Place): void {
    const pin = this.#pins.get(node);
    if (pin === undefined) return;
    pin.shown = shown;
    this.#save();
  }

  /** Returns the pinned node that the guest has under this name. */
  findShown = (parent: FileNode, name: string): FileNode | undefined =>
    [...this.#pins.values()].find(({ shown }) => isAt(shown, parent, name))?.node;

  /** Notes a rename by the guest, whose kernel takes the mounts along. */
  noteRename(node: FileNode, place: Place): void {
    const pin = this.#pins.get(node);
    if (pin === undefined) return;
    this.#move(node, (pin.home = pin.shown = place));
    this.#save();
  }

  /** Prepares a removal by the guest, whose kernel asks for none while the name has a mount. */
  release(parent: FileNode, name: string): void {
    const node = this.findShown(parent, name);
    if (node === undefined) return;
    if (this.#hasPinsBelow(node)) throw errnoError("ENOTEMPTY");
    this.#wanted.delete(this.#pins.get(node)?.path ?? "");
    this.#unpin(node);
    this.#save();
  }

  /** Compares the pins with the host's files. @param hint where a moved folder was seen */
  settle(hint?: Place): void {
    const changed = [...this.#pins.values()].filter((pin) => this.#follow(pin, hint));
    this.#save();
    for (const { node } of changed) this.onChange(node);
  }

  /** Returns whether the node has changed. */
  #follow({ node, home, shown, path }: Pin, hint: Place | undefined): boolean {
    const tree = this.#tree;
    const atHome = tree.tryStat(home.parent, home.name);
    const isReplaced =
      atHome !== undefined &&
      path !== undefined &&
      (node.isFolder ? atHome.isDirectory() && !this.#findFolder(atHome) : atHome.isFile());
    if (isReplaced && !tree.isSame(node, atHome)) {
      this.#detach(node);
      Object.assign(node, tree.identify(atHome), { isLost: false });
      this.#move(node, home);
      return true;
    }
    if (!node.isFolder || (!node.isLost && tree.isSame(node, tree.tryStat(node)))) return false;
    const wasLost = node.isLost === true;
    const place =
      [hint, home].find(
        (place) => place && tree.isSame(node, tree.tryStat(place.parent, place.name)),
      ) ??
      findMoved(
        tree,
        node,
        (parent, name, stats) => this.#findFolder(stats) ?? tree.place(parent, name, stats),
      );
    node.isLost = place === undefined;
    // Without a birth, the next folder that gets the inode would attract the mount.
    if (node.isLost && node.birth === 0n) node.inode = 0n;
    return (
      this.#move(node, place ?? (path === undefined ? shown : home)) || wasLost !== node.isLost
    );
  }

  /** Keeps the mounts below a replaced folder from following their earlier mount points. */
  #detach(folder: FileNode): void {
    Object.assign(folder, { inode: 0n, isLost: true });
    for (const { node, home } of this.#pins.values())
      if (home.parent === folder && node.inode !== 0n) this.#detach(node);
  }

  /** Returns whether the place is new. */
  #move(node: FileNode, { parent, name }: Place): boolean {
    const isNew = !isAt(node, parent, name);
    if (node.parent !== undefined) this.#tree.remove(node.parent, node.name);
    this.#tree.move(node, parent, name);
    for (let at = parent; at.parent !== undefined && !at.isPinned; at = at.parent)
      this.#pin(at, { parent: at.parent, name: at.name });
    return isNew;
  }

  #findFolder = (stats: BigIntStats): FileNode | undefined =>
    stats.isDirectory()
      ? [...this.#pins.keys()].find((node) => node.isFolder && this.#tree.isSame(node, stats))
      : undefined;

  #hasPinsBelow = (folder: FileNode): boolean =>
    [...this.#pins.values()].some(({ node, home, shown }) =>
      [node, home, shown].some(({ parent }) => parent === folder),
    );

  #pinIfWanted(parent: FileNode, name: string, stats: BigIntStats): void {
    const above = parent === this.#tree.root ? "" : this.#pins.get(parent)?.path;
    if (above === undefined || !(stats.isDirectory() || stats.isFile())) return;
    const path = `${above}/${name}`;
    if (!this.#wanted.has(path) || [...this.#pins.values()].some((pin) => pin.path === path))
      return;
    this.#pin(this.#tree.place(parent, name, stats), { parent, name }, path);
  }

  #pin(node: FileNode, home: Place, path?: string, shown = home): void {
    node.isPinned = true;
    this.#pins.set(node, { node, path, home, shown });
  }

  #unpin(node: FileNode): void {
    node.isPinned = false;
    this.#pins.delete(node);
  }

  #save(): void {
    for (const { node, path } of this.#pins.values())
      if (path === undefined && !this.#hasPinsBelow(node)) this.#unpin(node);
    const pins = [...this.#pins.values()].map(
      ({ node: { id, inode, birth, generation, isFolder }, path, home, shown }) => ({
        node: { id, inode, birth, generation, isFolder },
        path,
        home: { parent: home.parent.id, name: home.name },
        shown: { parent: shown.parent.id, name: shown.name },
      }),
    );
    const text = JSON.stringify(pins, (_key, value: unknown) =>
      typeof value === "bigint" ? String(value) : value,
    );
    if (this.#file === undefined || text === this.#saved) return;
    try {
      writeFileSync(`${this.#file}.new`, text);
      renameSync(`${this.#file}.new`, this.#file);
      this.#saved = text;
    } catch {
      // A failed look-up would detach the mount at once. The next look-up tries again.
    }
  }

  #load(file: string): void {
    const tree = this.#tree;
    const toPlace = ({ parent, name }: z.infer<typeof placeSchema>) => ({
      parent: tree.add(parent),
      name,
    });
    try {
      for (const pin of pinsSchema.parse(JSON.parse(readFileSync(file, "utf8")))) {
        const [node, shown] = [Object.assign(tree.add(pin.node.id), pin.node), toPlace(pin.shown)];
        tree.move(node, shown.parent, shown.name);
        this.#pin(node, toPlace(pin.home), pin.path, shown);
      }
    } catch {
      // Without the file, the pins get the ids of the present inodes.
    }
  }
}
