/** Lists tar archives, and changes names and owners of their entries while streaming them. */
import { AppError, type ArchiveChange, type ArchiveEntry } from "../../domain/index.ts";
import { decompress } from "./source/decompress.ts";
import { Dropped } from "./tar/dropped.ts";
import { LAYER_LIMITS } from "./tar/limits.ts";
import type { FileSink, TarEntry, TarHandler } from "./tar/tar-entry.ts";
import { TarReader } from "./tar/tar-reader.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "./tar/tar-writer.ts";

type Source = AsyncIterable<Uint8Array>;

const ZEROS = Buffer.alloc(1_048_576);

/** Reads a plain or compressed archive. Calls back after each piece. */
async function* passThrough<T>(
  source: Source,
  entry: TarHandler["entry"],
  taken: () => Iterable<T>,
): AsyncGenerator<T> {
  const reader = new TarReader({ dropped: new Dropped(), entry }, LAYER_LIMITS);
  try {
    for await (const bytes of decompress(source)) {
      reader.write(bytes);
      yield* taken();
    }
    reader.end();
    yield* taken();
  } catch (cause) {
    if (!(cause instanceof AppError) || cause.code !== "image_refused") throw cause;
    throw new AppError("invalid_request", "the archive cannot be read", { cause });
  }
}

/** @throws AppError invalid_request when the source is not an archive, or is damaged */
export async function listArchive(source: Source): Promise<readonly ArchiveEntry[]> {
  const found: ArchiveEntry[] = [];
  const note = ({ name, kind }: TarEntry) => {
    found.push({ name, isFolder: kind === "directory" });
    return undefined;
  };
  await passThrough(source, note, () => []).next();
  return found;
}

/**
 * Yields an archive with the entries that get a new name.
 * @throws AppError invalid_request, also for a hard link to a file that is left out
 */
export async function* changeArchive(
  source: Source,
  { rename, owner, mode }: ArchiveChange,
): AsyncGenerator<Uint8Array> {
  const pending: Buffer[] = [];
  const sinkFor = (sizeBytes: number): FileSink => ({
    write: (bytes) => void pending.push(Buffer.from(bytes)),
    skip(bytes) {
      for (let left = bytes; left > 0; left -= ZEROS.length) {
        pending.push(left < ZEROS.length ? ZEROS.subarray(0, left) : ZEROS);
      }
    },
    end: () => void pending.push(paddingFor(sizeBytes)),
  });
  const change = (entry: TarEntry): FileSink | undefined => {
    const name = rename(entry.name);
    if (name === undefined) return undefined;
    const { kind, sizeBytes } = entry;
    const linkName = kind === "hardlink" ? rename(entry.linkName) : entry.linkName;
    if (linkName === undefined) {
      const what = `${entry.name} is a hard link to ${entry.linkName}, which is not copied`;
      throw new AppError("invalid_request", what);
    }
    const ownMode = mode === undefined || kind === "symlink" ? entry.mode : mode;
    pending.push(...tarHeaders({ ...entry, name, linkName, ...owner, mode: ownMode }));
    return kind === "file" ? sinkFor(sizeBytes) : undefined;
  };
  yield* passThrough(source, change, () => pending.splice(0));
  yield ARCHIVE_END;
}
