/** Encodes uploads as the guest's program copy-files reads them (its input.c and unpack.c). */
import { constants } from "node:fs";
import { posix } from "node:path";
import { AppError, type GuestUser, isAppError } from "../../domain/index.ts";
import { readableName } from "../../formats/image-error.ts";
import { Dropped } from "../../formats/tar/dropped.ts";
import { LAYER_LIMITS } from "../../formats/tar/limits.ts";
import type { FileSink, TarEntry, TarEntryKind } from "../../formats/tar/tar-entry.ts";
import { TarReader } from "../../formats/tar/tar-reader.ts";
import { encode } from "./frames.ts";

type Bytes = AsyncIterable<Uint8Array>;

const TYPES: Readonly<Record<TarEntryKind, number>> = {
  file: constants.S_IFREG,
  directory: constants.S_IFDIR,
  symlink: constants.S_IFLNK,
  chardev: constants.S_IFCHR,
  blockdev: constants.S_IFBLK,
  fifo: constants.S_IFIFO,
  hardlink: 0,
};
const CONTENT_END = encode(0n);

/** The end is marked only after the source has ended without an error. */
export async function* encodeContent(content: Bytes): Bytes {
  for await (const bytes of content)
    if (bytes.length > 0) yield encode(BigInt(bytes.length), bytes);
  yield CONTENT_END;
}

/** As in tar, an absolute name is relative to the folder. The folder itself is `.`. */
function cleanName(name: string): string {
  const clean = posix.normalize(`./${name}`).replace(/\/$/, "");
  if (clean !== ".." && !clean.startsWith("../")) return clean;
  throw new AppError("invalid_request", `the entry ${readableName(name)} leads out of the folder`);
}

const encodeName = (name: string): Buffer => Buffer.from(`${name}\0`, "latin1");

function encodeHeader(entry: TarEntry, path: string, { uid, gid }: Owner): Buffer {
  const link = entry.kind === "hardlink" ? cleanName(entry.linkName) : entry.linkName;
  const xattrs = [...entry.xattrs].flatMap(([key, value]) => [
    encodeName(key),
    value.length,
    value,
  ]);
  const texts = [encodeName(path), encodeName(link), encode(...xattrs)];
  return encode(
    ...[TYPES[entry.kind] | entry.mode, uid, gid, entry.deviceMajor, entry.deviceMinor],
    ...[entry.mtimeNanoseconds, BigInt(entry.mtimeSeconds)],
    ...[...texts.map(({ length }) => length), 0, ...texts],
  );
}

type Owner = Pick<GuestUser, "uid" | "gid">;

/**
 * @param options.owner replaces the owners that the archive has
 * @param options.isFolderNew otherwise the folder, which may be /tmp, keeps its owner and mode
 * @throws AppError invalid_request for a damaged archive
 */
export async function* encodeArchive(
  archive: Bytes,
  { owner, isFolderNew }: { readonly owner: Owner | undefined; readonly isFolderNew: boolean },
): Bytes {
  const pending: Uint8Array[] = [];
  const sink: FileSink = {
    write(bytes) {
      if (bytes.length > 0) pending.push(encode(BigInt(bytes.length)), bytes);
    },
    skip: (bytes) => void pending.push(encode(BigInt(-bytes))),
    end: () => void pending.push(CONTENT_END),
  };
  const entry = (found: TarEntry): FileSink | undefined => {
    const path = cleanName(found.name);
    if (path === "." && found.kind === "directory" && !isFolderNew) return undefined;
    pending.push(encodeHeader(found, path, owner ?? found));
    return found.kind === "file" ? sink : undefined;
  };
  const reader = new TarReader({ dropped: new Dropped(), entry }, LAYER_LIMITS);
  try {
    for await (const bytes of archive) {
      reader.write(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
      if (pending.length > 0) yield Buffer.concat(pending.splice(0));
    }
    reader.end();
  } catch (error) {
    if (!isAppError(error, "image_refused")) throw error;
    const why = error.message.replace(/layer(?:'s archive)?/g, "upload");
    throw new AppError("invalid_request", `the archive cannot be read: ${why}`);
  }
}
