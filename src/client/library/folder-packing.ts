/** Packs a folder of this machine. Names are byte strings, so they need not be UTF-8. */
import { closeSync, lstatSync, openSync, readSync, readdirSync, readlinkSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { AppError, fromByteString, toByteString } from "../../domain/core.ts";
import { ARCHIVE_END, joinPieces, paddingFor, tarHeaders } from "../../formats/tar/tar-writer.ts";

const PIECE_BYTES = 262_144;

interface Packing {
  readonly filter?: ((path: string) => boolean) | undefined;
  /** Gets the paths of sockets, pipes and devices. */
  readonly skipped: string[];
}

function* readFileParts(path: Buffer, sizeBytes: number): Generator<Buffer> {
  const descriptor = openSync(path, "r");
  try {
    for (let left = sizeBytes; left > 0;) {
      const part = Buffer.allocUnsafe(Math.min(left, PIECE_BYTES));
      const read = readSync(descriptor, part);
      if (read === 0)
        throw new AppError("file_failed", `${path.toString()} has shrunk while it was read`);
      left -= read;
      yield part.subarray(0, read);
    }
  } finally {
    closeSync(descriptor);
  }
  yield paddingFor(sizeBytes);
}

/** Reads synchronously, which is several times faster for many small files. */
function* packEntries(root: string, prefix: string, packing: Packing): Generator<Buffer> {
  const toPath = (name: string) => Buffer.from(`${root}/${name}`, "latin1");
  for (const child of readdirSync(toPath(prefix), "latin1")) {
    const name = prefix + child;
    if (packing.filter !== undefined && !packing.filter(fromByteString(name))) continue;
    const found = lstatSync(toPath(name));
    const kind = found.isDirectory() ? "directory" : found.isSymbolicLink() ? "symlink" : "file";
    if (kind === "file" && !found.isFile()) {
      packing.skipped.push(fromByteString(name));
      continue;
    }
    yield* tarHeaders({
      kind,
      name,
      linkName: kind === "symlink" ? readlinkSync(toPath(name), "latin1") : "",
      mode: found.mode & 0o777,
      sizeBytes: kind === "file" ? found.size : 0,
      mtimeSeconds: Math.floor(found.mtimeMs / 1_000),
      uid: 0,
      gid: 0,
      deviceMajor: 0,
      deviceMinor: 0,
    });
    if (kind === "file") yield* readFileParts(toPath(name), found.size);
    if (kind === "directory") yield* packEntries(root, `${name}/`, packing);
  }
}

/** The archive has no entry for the folder itself, so a target such as /tmp keeps its mode. */
export async function* packFolder(folder: string, packing: Packing): AsyncGenerator<Uint8Array> {
  for (const piece of joinPieces(packEntries(toByteString(folder), "", packing), PIECE_BYTES)) {
    yield piece;
    await nextTurn();
  }
  yield ARCHIVE_END;
}
