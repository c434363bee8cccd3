/** Unpacks an uploaded archive, which may be compressed, in a guest. */
import { AppError, type GuestAccess } from "../../../domain/index.ts";
import { sniffCompression } from "../../../formats/compression/compression.ts";
import { decompress, peek } from "../../../formats/compression/decompress.ts";

type Bytes = AsyncIterable<Uint8Array>;

/** zlib reads ahead, while a borrowed chunk is valid only until the next one is requested. */
async function* copyChunks(borrowed: Bytes): Bytes {
  for await (const bytes of borrowed) yield Buffer.from(bytes);
}

/** @throws AppError invalid_request for a damaged archive, and as `GuestAccess.unpack` */
export async function unpackArchive(
  guest: GuestAccess,
  folder: string,
  body: Bytes,
  options: Parameters<GuestAccess["unpack"]>[2],
): Promise<void> {
  async function* readArchive(): Bytes {
    const { head, rest } = await peek(body);
    const compression = sniffCompression(head) ?? "none";
    // The other decoders would occupy the main thread, or start programs on the host.
    if (compression !== "none" && compression !== "gzip") {
      const text = `the archive is compressed with ${compression}: send a plain or gzipped archive`;
      throw new AppError("invalid_request", text);
    }
    yield* compression === "gzip" ? decompress(copyChunks(rest), { ignoresTail: true }) : rest;
  }
  await guest.unpack(folder, readArchive(), options);
}
