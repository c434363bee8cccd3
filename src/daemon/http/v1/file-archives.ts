/** Unpacks an uploaded archive in a guest, whose tar can neither decompress nor choose an owner. */
import { posix } from "node:path";
import { AppError, type GuestAccess, fromByteString, isAppError } from "../../../domain/index.ts";
import { changeArchive } from "../../../formats/archives.ts";
import { sniffCompression } from "../../../formats/compression/compression.ts";
import { decompress, peek } from "../../../formats/compression/decompress.ts";

type Bytes = AsyncIterable<Uint8Array>;

/** A forgotten folder only costs another request to the guest. */
const MAX_KNOWN_FOLDERS = 1_000;
/** For the names of symbolic links, which are held in memory. */
const MAX_LINK_BYTES = 16 * 2 ** 20;

/** zlib reads ahead, while a borrowed chunk is valid only until the next one is requested. */
async function* copyChunks(borrowed: Bytes): Bytes {
  for await (const bytes of borrowed) yield Buffer.from(bytes);
}

/**
 * tar gives symbolic links, and folders that the archive only implies, to root. So this creates
 * those folders, and adds the links' paths to `links`.
 */
async function* withOwner(
  guest: GuestAccess,
  folder: string,
  archive: Bytes,
  user: string,
  links: string[],
): Bytes {
  const { uid, gid } = (await guest.accounts()).find(user);
  const known = new Set<string>();
  const implied: string[] = [];
  let linkBytes = 0;
  const pieces = changeArchive(archive, (entry) => {
    const path = posix.resolve("/", entry.name);
    // An existing target, such as /tmp, keeps its owner and mode.
    if (path === "/") return undefined;
    const parent = posix.dirname(path);
    if (known.size > MAX_KNOWN_FOLDERS) known.clear();
    if (!known.has(parent)) implied.push(parent);
    known.add(parent);
    if (entry.kind === "directory") known.add(path);
    if (entry.kind === "symlink") {
      if ((linkBytes += path.length) > MAX_LINK_BYTES)
        throw new AppError("payload_too_large", "the archive has too many links: send it in parts");
      links.push(path);
    }
    return { ...entry, uid, gid };
  });
  for await (const piece of pieces) {
    for (const path of implied.splice(0))
      await guest.folders.make(posix.join(folder, fromByteString(path)), { user });
    yield piece;
  }
}

/** @throws AppError invalid_request for a damaged archive, and as `GuestAccess.unpack` */
export async function unpackArchive(
  guest: GuestAccess,
  folder: string,
  body: Bytes,
  { user, create, keepOwners = false }: { user: string; create: boolean; keepOwners?: boolean },
): Promise<void> {
  const setsOwner = user !== "" && !keepOwners;
  const links: string[] = [];
  async function* readArchive(): Bytes {
    const { head, rest } = await peek(body);
    const compression = sniffCompression(head) ?? "none";
    // The other decoders would occupy the main thread, or start programs on the host.
    if (compression !== "none" && compression !== "gzip") {
      const text = `the archive is compressed with ${compression}: send a plain or gzipped archive`;
      throw new AppError("invalid_request", text);
    }
    if (setsOwner) yield* withOwner(guest, folder, copyChunks(rest), user, links);
    else if (compression === "gzip") yield* decompress(copyChunks(rest), { ignoresTail: true });
    else yield* rest;
  }
  if (create && setsOwner) await guest.folders.make(folder, { user });
  try {
    await guest.unpack(folder, readArchive(), { create, keepOwners: keepOwners || setsOwner });
  } catch (error) {
    if (!isAppError(error, "image_refused")) throw error;
    throw new AppError("invalid_request", `the archive cannot be read: ${error.message}`);
  }
  if (links.length === 0) return;
  const owner = (await guest.accounts()).find(user);
  for (const path of links)
    await guest.folders.setOwner(posix.join(folder, fromByteString(path)), owner);
}
