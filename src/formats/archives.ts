/** Lists tar archives, and changes names and owners of their entries while streaming them. */
import { createHash } from "node:crypto";
import { AppError, type ArchiveChange, type ArchiveEntry, toByteString } from "../domain/index.ts";
import { decompress } from "./compression/decompress.ts";
import { Dropped } from "./tar/dropped.ts";
import { LAYER_LIMITS } from "./tar/limits.ts";
import type { FileSink, TarEntry, TarHandler } from "./tar/tar-entry.ts";
import { TarReader } from "./tar/tar-reader.ts";
import { ARCHIVE_END, joinPieces, paddingFor, tarHeaders } from "./tar/tar-writer.ts";

type Source = AsyncIterable<Uint8Array>;

const PIECE_BYTES = 65_536;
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

/** Holes are hashed by their positions, because a small archive can have terabytes of them. */
function hashData(onEnd: (digest: string) => void): FileSink {
  const [data, holes] = [createHash("sha256"), createHash("sha256")];
  let dataBytes = 0;
  return {
    write(bytes) {
      data.update(bytes);
      dataBytes += bytes.length;
    },
    skip: (bytes) => void holes.update(`${dataBytes}+${bytes},`),
    end: () => onEnd(holes.update(data.digest()).digest("base64")),
  };
}

const describeXattrs = ({ xattrs }: TarEntry): string =>
  [...xattrs]
    .map(([name, value]) => ` ${name}=${createHash("sha256").update(value).digest("base64")}`)
    .sort()
    .join("");

/** @throws AppError invalid_request when the source is not an archive, or is damaged */
export async function listArchive(
  source: Source,
  { withDigests = false } = {},
): Promise<readonly ArchiveEntry[]> {
  const found: ArchiveEntry[] = [];
  const note = (entry: TarEntry): FileSink | undefined => {
    const { name, kind, linkName, mode, uid, gid, mtimeSeconds } = entry;
    const xattrs = withDigests ? describeXattrs(entry) : "";
    const add = (own?: string) => {
      const digest = own && own + xattrs;
      found.push({ name, kind, linkName, mode, uid, gid, mtimeSeconds, digest });
    };
    if (withDigests && kind === "file") return hashData(add);
    add(withDigests ? `${entry.deviceMajor}:${entry.deviceMinor}` : undefined);
    return undefined;
  };
  await passThrough(source, note, () => []).next();
  return found;
}

/** A number stands for a hole of that size, which may have terabytes in a small archive. */
function* fillHoles(parts: Iterable<Buffer | number>): Generator<Buffer> {
  for (const part of parts) {
    if (typeof part !== "number") yield part;
    else for (let left = part; left > 0; left -= ZEROS.length) yield ZEROS.subarray(0, left);
  }
}

/** Yields an archive with the changed entries. @throws AppError invalid_request */
export async function* changeArchive(
  source: Source,
  change: ArchiveChange,
): AsyncGenerator<Uint8Array> {
  const pending: (Buffer | number)[] = [];
  const sinkFor = (sizeBytes: number): FileSink => ({
    write: (bytes) => void pending.push(Buffer.from(bytes)),
    skip: (bytes) => void pending.push(bytes),
    end: () => void pending.push(paddingFor(sizeBytes)),
  });
  let index = 0;
  const add = (entry: TarEntry): FileSink | undefined => {
    const changed = change(entry, index++);
    if (changed === undefined) return undefined;
    pending.push(...toHeaders(changed, entry));
    return entry.kind === "file" ? sinkFor(entry.sizeBytes) : undefined;
  };
  yield* passThrough(source, add, () => joinPieces(fillHoles(pending.splice(0)), PIECE_BYTES));
  yield ARCHIVE_END;
}

/** Gives the file or folder that was packed another name. */
export function renameTop(name: string): ArchiveChange {
  const rename = (path: string) => path.replace(/^[^/]+/, () => toByteString(name));
  return (entry) => ({
    ...entry,
    name: rename(entry.name),
    linkName: entry.kind === "hardlink" ? rename(entry.linkName) : entry.linkName,
  });
}

type Unchanged = Pick<TarEntry, "sizeBytes" | "deviceMajor" | "deviceMinor" | "xattrs">;
const NO_DATA: Unchanged = { sizeBytes: 0, deviceMajor: 0, deviceMinor: 0, xattrs: new Map() };

const toHeaders = (
  { name, kind, linkName, mode, uid, gid, mtimeSeconds }: ArchiveEntry,
  { sizeBytes, deviceMajor, deviceMinor, xattrs } = NO_DATA,
): Buffer[] =>
  tarHeaders({
    name,
    kind,
    linkName,
    mode,
    uid,
    gid,
    mtimeSeconds,
    sizeBytes,
    deviceMajor,
    deviceMinor,
    xattrs,
  });

/** Yields an archive of entries that have no data. */
export async function* writeArchive(entries: Iterable<ArchiveEntry>): AsyncGenerator<Uint8Array> {
  function* headers(): Generator<Buffer> {
    for (const entry of entries) yield* toHeaders(entry);
  }
  yield* joinPieces(headers(), PIECE_BYTES);
  yield ARCHIVE_END;
}
