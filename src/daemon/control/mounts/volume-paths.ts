/** Finds files in a served volume with FUSE requests of the daemon's own. */
import { constants } from "node:os";

export const ROOT_NODE = 1n;
export const OPCODE = { lookup: 1, readlink: 5, readdirplus: 44 };
const ENTRY = { bytes: 128, modeAt: 100 };
const DIRENT = { inodeAt: 0, nextAt: 8, lengthAt: 16, typeAt: 20, nameAt: 24, folderType: 4 };
const [TYPE_BITS, LINK_TYPE] = [0o170000, 0o120000];
const LISTING_BYTES = 61_440;
const MAX_LINKS = 40;
/** The mount's other requests wait for a search, and fail after two minutes. */
const MAX_SEARCH_REQUESTS = 10_000;
const MAX_WAITING_FOLDERS = 100_000;

/** Resolves with the response's body. @throws FuseError */
export type Ask = (opcode: number, node: bigint, body: Buffer) => Promise<Buffer>;

export class FuseError extends Error {
  readonly errno: number;

  constructor(errno: number) {
    super(`FUSE error ${errno}`);
    this.errno = errno;
  }
}

interface Place {
  readonly parent: bigint;
  /** Has one character for each byte. */
  readonly name: string;
}

export const packName = (name: string): Buffer => Buffer.from(`${name}\0`, "latin1");

async function lookUp(ask: Ask, { parent, name }: Place) {
  const entry = await ask(OPCODE.lookup, parent, packName(name));
  const isLink = (entry.readUInt32LE(ENTRY.modeAt) & TYPE_BITS) === LINK_TYPE;
  return { parent, name, node: entry.readBigUInt64LE(), isLink };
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

async function* listFolder(ask: Ask, folder: bigint) {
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

/** Reports whether the node lies below the folder. The lower half of a node is its inode. */
export async function isNodeBelow(askAny: Ask, top: bigint, node: bigint): Promise<boolean> {
  let left = MAX_SEARCH_REQUESTS;
  const ask: Ask = (...request) =>
    --left < 0 ? Promise.reject(new FuseError(constants.errno.E2BIG)) : askAny(...request);
  const folders: (Place | undefined)[] = [undefined];
  for (const place of folders) {
    try {
      const folder = place === undefined ? top : (await lookUp(ask, place)).node;
      for await (const entry of listFolder(ask, folder)) {
        if (entry.inode === BigInt.asUintN(32, node))
          return (await lookUp(ask, entry)).node === node;
        if (entry.isFolder && folders.length < MAX_WAITING_FOLDERS) folders.push(entry);
      }
    } catch (error) {
      // Another sandbox has just removed the folder.
      if (!(error instanceof FuseError)) throw error;
    }
    if (left < 0) break;
  }
  return false;
}
