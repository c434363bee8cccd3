/** Reads an image from a tar file, which may be compressed. */
import type { FileHandle } from "node:fs/promises";
import { AppError, errorText, isAppError } from "../../domain/index.ts";
import { indexTar, memberName, type TarMember } from "../tar/tar-index.ts";
import { MAGIC_BYTES, sniffCompression } from "../compression/compression.ts";
import { decompress } from "../compression/decompress.ts";
import type { FileSet, ImageFile } from "./file-set.ts";
import { SOURCE_LIMITS } from "./limits.ts";
import { openRegular, readRange, readSmallRange, writeAll } from "./local-file.ts";
import { refused } from "./refusals.ts";

/** The members of an open archive. */
export class ArchiveFiles implements FileSet {
  readonly #handle: FileHandle;
  readonly #members: ReadonlyMap<string, TarMember>;

  constructor(handle: FileHandle, members: ReadonlyMap<string, TarMember>) {
    this.#handle = handle;
    this.#members = members;
  }

  async find(name: string): Promise<ImageFile> {
    const member = this.#lookUp(name);
    const what = `${name} of the image archive`;
    const handle = this.#handle;
    const { offset, sizeBytes } = member;
    return {
      sizeBytes,
      read: async () => await readSmallRange(handle, member, what),
      start: async (length) =>
        await readSmallRange(handle, { offset, sizeBytes: Math.min(length, sizeBytes) }, what),
      stream: (signal) => readRange(handle, member, signal),
    };
  }

  has(name: string): boolean {
    const key = memberName(name);
    return key !== undefined && this.#members.has(key);
  }

  /** Links can only point to members. A target outside of the archive does not exist. */
  #lookUp(name: string): TarMember {
    let key = memberName(name);
    for (let hop = 0; hop <= SOURCE_LIMITS.archiveLinks; hop += 1) {
      const member = key === undefined ? undefined : this.#members.get(key);
      if (member === undefined) break;
      if (member.kind === "file") return member;
      key = member.target;
    }
    throw new AppError("image_not_found", `the image archive has no file ${name.slice(0, 200)}`);
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }
}

/**
 * @param openScratch opens an empty file for the decompressed copy
 * @throws AppError image_not_found, image_refused (`invalid_archive`, `archive_too_large`),
 * disk_space_low
 */
export async function openArchive(
  path: string,
  openScratch: () => Promise<FileHandle>,
  signal?: AbortSignal,
): Promise<ArchiveFiles> {
  const handle = await uncompressed(
    await openRegular(path, "the image archive"),
    openScratch,
    signal,
  );
  try {
    return new ArchiveFiles(handle, await indexTar(handle, (await handle.stat()).size));
  } catch (error) {
    await handle.close();
    throw error;
  }
}

async function uncompressed(
  handle: FileHandle,
  openScratch: () => Promise<FileHandle>,
  signal: AbortSignal | undefined,
): Promise<FileHandle> {
  let scratch: FileHandle | undefined;
  try {
    const range = { offset: 0, sizeBytes: (await handle.stat()).size };
    const start = { offset: 0, sizeBytes: Math.min(MAGIC_BYTES, range.sizeBytes) };
    const magic = await readSmallRange(handle, start, "the image archive");
    if (magic[0] === 0xff && magic[1] === 0xfe) throw wasText();
    if ((sniffCompression(magic) ?? "none") === "none") return handle;
    scratch = await openScratch();
    await inflate(readRange(handle, range, signal), scratch, signal);
  } catch (error) {
    await Promise.allSettled([scratch?.close(), handle.close()]);
    throw error;
  }
  await handle.close();
  return scratch;
}

async function inflate(
  source: AsyncIterable<Uint8Array>,
  target: FileHandle,
  signal: AbortSignal | undefined,
): Promise<void> {
  let written = 0;
  try {
    for await (const bytes of decompress(source, { ignoresTail: true })) {
      signal?.throwIfAborted();
      if (written + bytes.length > SOURCE_LIMITS.archiveInflatedBytes) {
        throw refused("archive_too_large", "the image archive expands to more than 64 GiB");
      }
      await writeAll(target, bytes, written);
      written += bytes.length;
    }
  } catch (cause) {
    signal?.throwIfAborted();
    const reason = isAppError(cause, "image_refused") ? String(cause.meta["reason"]) : "";
    if (!/^(bad|truncated)_/.test(reason)) throw cause;
    throw refused("invalid_archive", `the image archive is damaged: ${errorText(cause)}`, cause);
  }
}

/** PowerShell's `>` writes UTF-16 text, in which the bytes of an archive are lost. */
const wasText = (): Error =>
  refused(
    "invalid_archive",
    "the image archive was written as text, as > does in PowerShell; use docker save -o FILE",
  );
