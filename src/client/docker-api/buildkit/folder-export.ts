/** `docker build -o FOLDER`: sends an image's files to the client, which writes them. */
import { appendFileSync, ftruncateSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { join } from "node:path";
import { formatBytes } from "../../../domain/core.ts";
import { Dropped } from "../../../formats/tar/dropped.ts";
import { LAYER_LIMITS } from "../../../formats/tar/limits.ts";
import type { FileSink, TarEntry } from "../../../formats/tar/tar-entry.ts";
import { TarReader } from "../../../formats/tar/tar-reader.ts";
import type { Engine } from "../engine.ts";
import { getImage } from "../images/images.ts";
import { DockerError } from "../protocol/errors.ts";
import { readImage } from "../routes/export-routes.ts";
import { type ExportEntry, planExport } from "./export-plan.ts";
import type { GrpcClient } from "./grpc.ts";
import type { Fields } from "./protobuf.ts";
import { MODE, PACKET } from "./session.ts";

/** A sparse file costs the image nothing, but is exported in full. */
const { expandedBytes: MAX_BYTES, entries: MAX_ENTRIES } = LAYER_LIMITS;
const PIECE_BYTES = 262_144;
/** Later times are not exact as a number of nanoseconds. */
const MAX_SECONDS = 2 ** 32;

/**
 * The client requests files in any order, so their bytes are stored first. They share one file, so
 * that no name from the image becomes a path here.
 */
async function storeFiles(archive: AsyncIterable<Uint8Array>, { fd }: FileHandle) {
  const entries: ExportEntry[] = [];
  let [offset, totalBytes] = [0, 0];
  const sink: FileSink = {
    write(bytes) {
      appendFileSync(fd, bytes);
      offset += bytes.length;
    },
    skip: (bytes) => ftruncateSync(fd, (offset += bytes)),
    end: () => undefined,
  };
  const entry = ({ name, kind, linkName, mode, mtimeSeconds, sizeBytes }: TarEntry) => {
    entries.push({ name, kind, linkName, mode, mtimeSeconds, sizeBytes, offset });
    totalBytes += sizeBytes;
    if (totalBytes > MAX_BYTES || entries.length > MAX_ENTRIES)
      throw new DockerError(
        400,
        `an exported folder may have ${formatBytes(MAX_BYTES)} in ${MAX_ENTRIES} files`,
      );
    return sink;
  };
  const reader = new TarReader({ dropped: new Dropped(), entry }, LAYER_LIMITS);
  for await (const bytes of archive) reader.write(Buffer.from(bytes));
  reader.end();
  return entries;
}

function toStat({ name, kind, linkName, mode, mtimeSeconds, sizeBytes }: ExportEntry): Fields {
  const type = kind === "directory" ? MODE.folder : kind === "symlink" ? MODE.link : 0;
  return {
    1: Buffer.from(name, "latin1"),
    2: (type | (mode & 0o777) | (mode & 0o1000 && MODE.sticky)) >>> 0,
    5: sizeBytes,
    6: Math.min(Math.max(mtimeSeconds, 0), MAX_SECONDS) * 1e9,
    7: Buffer.from(linkName, "latin1"),
  };
}

async function sendFiles(session: GrpcClient, entries: readonly ExportEntry[], data: FileHandle) {
  const { responses, send, drain, end } = session.open("/moby.filesync.v1.FileSend/DiffCopy");
  const buffer = Buffer.alloc(PIECE_BYTES);
  async function sendList(): Promise<void> {
    for (const entry of entries) {
      send({ 1: PACKET.stat, 2: toStat(entry) });
      await drain();
    }
    send({ 1: PACKET.stat });
  }
  async function sendFile(id: number): Promise<void> {
    const entry = entries[id];
    if (entry?.kind !== "file")
      throw new DockerError(400, "the client has requested no listed file");
    for (let at = 0; at < entry.sizeBytes; at += PIECE_BYTES) {
      const length = Math.min(PIECE_BYTES, entry.sizeBytes - at);
      await data.read(buffer, 0, length, entry.offset + at);
      send({ 1: PACKET.data, 3: id, 4: buffer.subarray(0, length) });
      await drain();
    }
    send({ 1: PACKET.data, 3: id });
  }
  async function serveRequests(): Promise<void> {
    for await (const packet of responses) {
      const type = packet.number(1);
      if (type === PACKET.error)
        throw new DockerError(400, `cannot write the output: ${packet.text(4)}`);
      if (type === PACKET.request) await sendFile(packet.number(3));
      if (type !== PACKET.finish) continue;
      send({ 1: PACKET.finish });
      end();
    }
  }
  await Promise.all([sendList(), serveRequests()]);
}

interface FolderExport {
  readonly templateId: string;
  /** A scratch folder. */
  readonly dir: string;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export async function exportFolder(
  engine: Engine,
  session: GrpcClient,
  { templateId, dir, print, signal }: FolderExport,
): Promise<void> {
  print("exporting to the client's folder");
  const { architecture } = (await getImage(engine.client, templateId)).config;
  const data = await open(join(dir, "exported"), "ax+");
  try {
    const archive = readImage(engine, { template_id: templateId, architecture }, signal);
    const stored = await storeFiles(archive, data);
    const { entries, notes } = planExport(stored, process.platform === "darwin");
    for (const note of notes) print(`note: ${note}`);
    await sendFiles(session, entries, data);
  } finally {
    await data.close();
  }
}
