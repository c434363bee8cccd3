/**
 * Archives for the daemon. Equal files give equal archives, whatever their times and owners are, so
 * that steps hit the build cache.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { AppError } from "../../../domain/core.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../images/tar/tar-writer.ts";
import type { ContextFile, Tree } from "./context-files.ts";

/** The year 2000. Programs that make ZIP files refuse times before 1980. */
const TIME_SECONDS = 946_684_800;
const PIECE_BYTES = 1_048_576;

/** Names are byte strings in archives. */
const toByteString = (text: string): string => Buffer.from(text).toString("latin1");

export interface Upload {
  /** Hex SHA-256 of the bytes. */
  readonly hash: string;
  readonly sizeBytes: number;
  readonly open: () => AsyncIterable<Uint8Array>;
}

async function* fileBytes({ path, sizeBytes, content }: ContextFile): AsyncGenerator<Uint8Array> {
  if (content !== undefined) yield content;
  if (content !== undefined || sizeBytes === 0) return;
  let read = 0;
  const options = { highWaterMark: PIECE_BYTES, end: sizeBytes - 1 };
  for await (const bytes of createReadStream(path, options)) {
    read += (bytes as Buffer).length;
    yield bytes as Buffer;
  }
  if (read === sizeBytes) return;
  throw new AppError("invalid_request", `${path} has changed while it was read; try again`);
}

async function* writeArchive(tree: Tree): AsyncGenerator<Uint8Array> {
  const entries = [...tree].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  for (const [name, file] of entries) {
    const { kind, mode, sizeBytes } = file;
    const names = {
      name: toByteString(kind === "directory" ? `${name}/` : name),
      linkName: toByteString(file.linkName),
    };
    const fixed = { uid: 0, gid: 0, mtimeSeconds: TIME_SECONDS, deviceMajor: 0, deviceMinor: 0 };
    yield Buffer.concat(tarHeaders({ ...names, ...fixed, kind, mode, sizeBytes }));
    if (kind !== "file") continue;
    yield* fileBytes(file);
    yield paddingFor(sizeBytes);
  }
  yield ARCHIVE_END;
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
