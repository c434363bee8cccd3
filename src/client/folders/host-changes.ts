/** Tells the guest what others have changed in a served folder. */
import type { BigIntStats } from "node:fs";
import { MAX_SEARCHED, findMoved, readNames } from "./folder-search.ts";
import { type FileNode, type FolderTree, listNames, statEntry, toStamp } from "./folder-tree.ts";
import { MAX_NOTICE_PATH, entryNotice, inodeNotice, lookUpNotice } from "./fuse-messages.ts";
import type { MountPoints } from "./mount-points.ts";
import type { ProtectedParts } from "./protected-parts.ts";

export class HostChanges {
  readonly #tree: FolderTree;
  readonly #mounts: MountPoints;
  readonly #parts: ProtectedParts;
  readonly #notify: (notice: Buffer) => void;
  /** The names with events that are still to be checked, by their folders. */
  readonly #events = new Map<FileNode, Set<string>>();
  #hasRecovered = false;

  constructor(
    tree: FolderTree,
    mounts: MountPoints,
    parts: ProtectedParts,
    notify: (notice: Buffer) => void,
  ) {
    this.#tree = tree;
    this.#mounts = mounts;
    this.#parts = parts;
    this.#notify = notify;
    tree.onUnknown = () => this.recover();
    tree.onEvent = (folder, name) => {
      if (this.#events.size === 0) setImmediate(this.checkEvents);
      this.#events.set(folder, (this.#events.get(folder) ?? new Set<string>()).add(name));
    };
    mounts.onChange = (node) => {
      notify(inodeNotice(node.id));
      if (node.parent !== undefined) notify(inodeNotice(node.parent.id));
      if (!node.isFolder) return;
      this.#showMove(node);
      this.#renew(node);
    };
  }

  /** A file's events come in bursts, for which one check suffices. */
  readonly checkEvents = (): void => {
    for (const [folder, names] of this.#events) {
      this.#events.delete(folder);
      for (const name of names) {
        try {
          if (this.#isShown(folder, name)) continue;
          if (folder.isFolder && name !== "") this.#compareEntry(folder, name);
          this.#compare(folder, this.#tree.tryStat(folder));
        } catch {
          // The tree is at one of its limits. What the guest has cached expires.
        }
      }
    }
  };

  /** The tree's descriptor is about to be closed. */
  close(): void {
    this.#events.clear();
  }

  /** Looks for a node that is no longer in its place. Returns whether it was found. */
  relocate(node: FileNode): boolean {
    const tree = this.#tree;
    if (tree.tryStat(node) !== undefined) return false;
    this.#mounts.settle();
    if (!node.isPinned && tree.tryStat(node) === undefined) {
      const place = findMoved(tree, node, this.#mounts.place);
      if (place === undefined) return false;
      if (node.isFolder) this.#compareEntry(place.parent, place.name);
      else tree.move(node, place.parent, place.name);
    }
    return tree.tryStat(node) !== undefined;
  }

  /**
   * Finds the open files and folders that the guest has from this client's previous process.
   * @param changedSinceMs the guest may have outdated attributes of files that changed later
   */
  recover(changedSinceMs = Infinity): void {
    if (this.#hasRecovered) return;
    this.#hasRecovered = true;
    const tree = this.#tree;
    const folders = new Set([tree.root]);
    let left = MAX_SEARCHED;
    const add = (folder: FileNode, fd: number): void => {
      for (const name of readNames(tree, folder)) {
        const stats = --left < 0 ? undefined : statEntry(fd, name);
        if (stats === undefined) continue;
        const node = this.#mounts.place(folder, name, stats);
        node.isRecovered = true;
        if (stats.ctimeMs >= changedSinceMs) this.#notify(inodeNotice(node.id));
        if (node.isFolder) folders.add(node);
      }
    };
    this.#notify(inodeNotice(tree.root.id));
    this.#mounts.settle();
    for (const folder of folders) {
      try {
        if (left > 0) tree.useFolder(folder, (fd) => add(folder, fd));
      } catch {
        // The user may not read it, so the guest has nothing open there.
      }
    }
  }

  /** Most events come from the guest's own changes, which leave no difference. */
  #isShown(folder: FileNode, name: string): boolean {
    const known = folder.children?.get(name);
    if (known === undefined || known.isPinned) return false;
    try {
      return this.#tree.useFolder(folder, (fd, stats) => {
        const now = statEntry(fd, name);
        return folder.stamp === toStamp(stats) && known.stamp === (now && toStamp(now));
      });
    } catch {
      return false;
    }
  }

  #compare(node: FileNode | undefined, now: BigIntStats | undefined): boolean {
    if (node === undefined || node.stamp === (now && toStamp(now))) return false;
    this.#notify(inodeNotice(node.id));
    return true;
  }

  #compareEntry(folder: FileNode, name: string): void {
    const tree = this.#tree;
    const now = tree.tryStat(folder, name);
    const pinned = this.#mounts.find(folder, name, now);
    if (pinned !== undefined) return void this.#compare(pinned, now);
    const [known, found] = [folder.children?.get(name), now && tree.find(now)];
    const hasChanged = this.#compare(known, now);
    if (known === found && (known !== undefined || now === undefined)) {
      // A folder that was deleted and created again may have its earlier inode.
      if (hasChanged && known?.watcher && !this.#isSurelySame(known, now)) this.#renew(known);
      return;
    }
    tree.remove(folder, name);
    // A mount may have moved to this name by the time the guest gets the notice.
    if (!this.#parts.isHidden(folder))
      this.#notify(
        entryNotice(folder.id, name, !this.#mounts.isEmpty && known?.isFolder !== false),
      );
    this.#notify(inodeNotice(folder.id));
    this.#compare(found, now);
    if (found === undefined || now === undefined) return;
    const isMoved = tree.isSame(found, now);
    if (isMoved) tree.place(folder, name, now);
    if (isMoved && found.isFolder) this.#showMove(found);
    if (found.watcher && !this.#isSurelySame(found, now)) this.#renew(found);
  }

  #isSurelySame = (node: FileNode, now: BigIntStats | undefined): boolean =>
    node.birth !== 0n && this.#tree.isSame(node, now);

  #showMove(folder: FileNode): void {
    const path = listNames(folder).join("/");
    if (path.length <= MAX_NOTICE_PATH) this.#notify(lookUpNotice(path));
  }

  /** Watches the folder anew, and compares all names, of which the guest may miss some. */
  #renew(folder: FileNode): void {
    this.#tree.unwatch(folder);
    const names = new Set([...readNames(this.#tree, folder), ...(folder.children?.keys() ?? [])]);
    for (const name of names) this.#compareEntry(folder, name);
  }
}
