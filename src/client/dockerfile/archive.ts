/**
 * Archives for the daemon. Equal files give equal archives, whatever their times and owners are, so
 * that steps hit the build cache. The times are an upload of their own.
 */
import { createHash } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { AppError, encodeFileTimes, fromByteString } from "../../domain/core.ts";
import { ARCHIVE_END, joinPieces, paddingFor, tarHeaders } from "../../formats/tar/tar-writer.ts";
import { toHostPath, type ContextFile, type Tree } from "./context-files.ts";

/**
 * The year 2000, which files keep if their step comes without `times`. Programs that make
 * ZIP files refuse times before 1980.
 */
const TIME_SECONDS = 946_684_800;
const PIECE_BYTES = 262_144;

export interface Upload {
  /** Hex SHA-256 of the bytes. */
  readonly hash: string;
  readonly sizeBytes: number;
  readonly open: () => AsyncIterable<Uint8Array>;
}

function* fileBytes({ path, sizeBytes, content }: ContextFile): Generator<Buffer> {
  if (content !== undefined) yield content;
  if (content !== undefined || sizeBytes === 0) return;
  const descriptor = openSync(toHostPath(path), "r");
  try {
    for (let left = sizeBytes; left > 0;) {
      const piece = Buffer.allocUnsafe(Math.min(left, PIECE_BYTES));
      const read = readSync(descriptor, piece);
      if (read === 0) {
        const what = `${fromByteString(path)} has changed while it was read; try again`;
        throw new AppError("invalid_request", what);
      }
      left -= read;
      yield piece.subarray(0, read);
    }
  } finally {
    closeSync(descriptor);
  }
}

function* archiveParts(tree: Tree): Generator<Buffer> {
  /** The first name of each file that has several. */
  const names = new Map<string, string>();
  for (const [name, file] of tree) {
    const first = file.inode === undefined ? undefined : names.get(file.inode);
    if (file.inode !== undefined && first === undefined) names.set(file.inode, name);
    const kind = first === undefined ? file.kind : "hardlink";
    yield* tarHeaders({
      kind,
      name: kind === "directory" ? `${name}/` : name,
      linkName: first ?? file.linkName,
      mode: file.mode,
      sizeBytes: kind === "file" ? file.sizeBytes : 0,
      uid: 0,
      gid: 0,
      mtimeSeconds: TIME_SECONDS,
      deviceMajor: 0,
      deviceMinor: 0,
    });
    if (kind !== "file") continue;
    yield* fileBytes(file);
    yield paddingFor(file.sizeBytes);
  }
  yield ARCHIVE_END;
}

async function* writeArchive(tree: Tree): AsyncGenerator<Uint8Array> {
  for (const piece of joinPieces(archiveParts(tree), PIECE_BYTES)) {
    yield piece;
    await setImmediate();
  }
}

/** Reads the upload once to hash it. It is read again when it is sent. */
export async function createUpload(open: Upload["open"]): Promise<Upload> {
  const hash = createHash("sha256");
  let sizeBytes = 0;
  for await (const bytes of open()) {
    hash.update(bytes);
    sizeBytes += bytes.length;
  }
  return { hash: hash.digest("hex"), sizeBytes, open };
}

export const uploadTree = (tree: Tree): Promise<Upload> => createUpload(() => writeArchive(tree));

export function uploadTimes(tree: Tree): Promise<Upload> {
  const times = encodeFileTimes(Array.from(tree.values(), (file) => file.mtimeSeconds));
  return createUpload(async function* () {
    yield times;
  });
}
