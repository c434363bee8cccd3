/** Finds files in a served volume with FUSE requests of the daemon's own. */
import { constants } from "node:os";
import { errnoText } from "../../../system/errno-text.ts";

export const ROOT_NODE = 1n;
export const OPCODE = { lookup: 1, readlink: 5, readdirplus: 44 };
const ENTRY = { bytes: 128, modeAt: 100, uidAt: 108, gidAt: 112 };
const DIRENT = { inodeAt: 0, nextAt: 8, lengthAt: 16, typeAt: 20, nameAt: 24, folderType: 4 };
const [TYPE_BITS, LINK_TYPE, FOLDER_TYPE] = [0o170000, 0o120000, 0o040000];
const LISTING_BYTES = 61_440;
const MAX_LINKS = 40;
/** These bound a search's memory: it goes by levels, and enters the further folders of a level at once. */
const [MAX_WAITING_FOLDERS, MAX_DEPTH] = [100_000, 256];

/** Resolves with the response's body. @throws FuseError */
export type Ask = (opcode: number, node: bigint, body: Buffer) => Promise<Buffer>;

export class FuseError extends Error {
  readonly errno: number;

  constructor(errno: number) {
    super(`the volume reports: ${errnoText(errno)}`);
    this.errno = errno;
  }
}

export interface Place {
  readonly parent: bigint;
  /** Has one character for each byte. */
  readonly name: string;
}

export const packName = (name: string): Buffer => Buffer.from(`${name}\0`, "latin1");

export async function lookUp(ask: Ask, { parent, name }: Place) {
  const entry = await ask(OPCODE.lookup, parent, packName(name));
  const mode = entry.readUInt32LE(ENTRY.modeAt);
  return {
    parent,
    name,
    node: entry.readBigUInt64LE(),
    isLink: (mode & TYPE_BITS) === LINK_TYPE,
    isFolder: (mode & TYPE_BITS) === FOLDER_TYPE,
    access: { mode, uid: entry.readUInt32LE(ENTRY.uidAt), gid: entry.readUInt32LE(ENTRY.gidAt) },
  };
}

/**
 * A link must stay inside its own folder: a sandbox that has only that folder can create the link.
 * @throws FuseError, with EXDEV for another link
 */
export async function resolveSubpath(ask: Ask, subpath: string) {
  let links = 0;
  async function walk(folder: bigint, path: string) {
    const way: (Place & { node: bigint })[] = [];
    if (path.startsWith("/")) throw new FuseError(constants.errno.EXDEV);
    for (const name of path.split("/").filter((part) => part !== "" && part !== ".")) {
      if (name === "..") {
        if (way.pop() === undefined) throw new FuseError(constants.errno.EXDEV);
        continue;
      }
      const found = await lookUp(ask, { parent: way.at(-1)?.node ?? folder, name });
      if (!found.isLink) way.push(found);
      else if (++links > MAX_LINKS) throw new FuseError(constants.errno.ELOOP);
      else {
        const target = await ask(OPCODE.readlink, found.node, Buffer.alloc(0));
        way.push(...(await walk(found.parent, target.toString("latin1"))));
      }
    }
    return way;
  }
  const end = (await walk(ROOT_NODE, Buffer.from(subpath).toString("latin1"))).at(-1);
  if (end === undefined) throw new FuseError(constants.errno.EXDEV);
  return end;
}

export async function* listFolder(ask: Ask, folder: bigint) {
  for (let offset = 0n; ;) {
    const body = Buffer.alloc(40);
    body.writeUInt32LE(LISTING_BYTES, body.writeBigUInt64LE(offset, 8));
    const listing = await ask(OPCODE.readdirplus, folder, body);
    if (listing.length === 0) return;
    for (let at = 0; at < listing.length;) {
      const dirent = listing.subarray(at + ENTRY.bytes);
      const end = DIRENT.nameAt + dirent.readUInt32LE(DIRENT.lengthAt);
      const name = dirent.toString("latin1", DIRENT.nameAt, end);
      const isFolder = dirent.readUInt32LE(DIRENT.typeAt) === DIRENT.folderType;
      if (name !== "." && name !== "..")
        yield { parent: folder, name, isFolder, inode: dirent.readBigUInt64LE(DIRENT.inodeAt) };
      offset = dirent.readBigUInt64LE(DIRENT.nextAt);
      at += ENTRY.bytes + Math.ceil(end / 8) * 8;
    }
  }
}

/**
 * Returns the folder below `top` that has the node. The lower half of a node is its inode.
 * @param hints folders below `top`, which are listed first
 */
export async function findParent(ask: Ask, node: bigint, top: bigint, hints: readonly bigint[]) {
  let waiting: Place[] = [];
  /** @param depth the folders that may still be entered at once; below 0, none is entered later either */
  async function search(place: Place | bigint, depth: number): Promise<bigint | undefined> {
    try {
      const folder = typeof place === "bigint" ? place : (await lookUp(ask, place)).node;
      for await (const entry of listFolder(ask, folder)) {
        if (entry.inode === BigInt.asUintN(32, node) && (await lookUp(ask, entry)).node === node)
          return folder;
        if (!entry.isFolder || depth < 0) continue;
        if (waiting.length < MAX_WAITING_FOLDERS) waiting.push(entry);
        else {
          const found = await search(entry, depth - 1);
          if (found !== undefined) return found;
        }
      }
    } catch (error) {
      // Another sandbox has just removed the folder.
      if (!(error instanceof FuseError)) throw error;
    }
    return undefined;
  }
  for (const hint of hints) if ((await search(hint, -1)) !== undefined) return hint;
  for (let level: (Place | bigint)[] = [top]; level.length > 0; [level, waiting] = [waiting, []]) {
    for (const place of level) {
      const found = await search(place, MAX_DEPTH);
      if (found !== undefined) return found;
    }
  }
  return undefined;
}
