/** Turns a layer's blob into its tar archive, and checks the digests of both. */
import { createHash } from "node:crypto";
import type { LayerDescriptor } from "../../domain/index.ts";
import { AppError } from "../../domain/core.ts";
import { sniffCompression } from "../../formats/compression/compression.ts";
import { asBuffer, decompress, peek } from "../../formats/compression/decompress.ts";
import { verifyStream } from "../../formats/oci/digest.ts";
import { copies, evenPieces, type Lend } from "../../formats/compression/pieces.ts";

/** The needed fields of a layer's descriptor. An empty digest or diffId is not checked. */
export type LayerFacts = Pick<LayerDescriptor, "digest" | "diffId" | "sizeBytes">;

export interface Piece {
  /** Valid until the next piece is requested. */
  readonly bytes: Buffer;
  /** Bytes of the layer's blob that were read so far. */
  readonly blobBytes: number;
}

type Source = AsyncIterable<Uint8Array>;

/** Blobs up to this size are verified first: a wrong digest says more than the damage behind it. */
const SMALL_BLOB_BYTES = 1024 * 1024;

/**
 * @param source may use a piece's memory again once the next one is requested
 * @throws AppError image_refused, image_digest_mismatch; errors of the source
 */
export function layerContent(facts: LayerFacts, source: Source, lend: Lend): AsyncIterable<Piece> {
  let blobBytes = 0;
  async function* counted(): Source {
    for await (const bytes of verified(facts, source)) {
      blobBytes += bytes.length;
      yield bytes;
    }
  }
  async function* pieces(): AsyncGenerator<Piece> {
    for await (const bytes of await decoded(counted(), lend)) {
      yield { bytes: asBuffer(bytes), blobBytes };
    }
  }
  return verifyContent(pieces(), facts.diffId);
}

function verified({ digest, diffId, sizeBytes }: LayerFacts, source: Source): Source {
  // An uncompressed blob has the same digest and diff id.
  if (digest === "" || digest === diffId) return source;
  const blob = verifyStream(source, digest);
  return sizeBytes <= SMALL_BLOB_BYTES ? readFirst(blob) : blob;
}

async function* readFirst(source: Source): Source {
  yield* await Array.fromAsync(copies(source));
}

async function decoded(blob: Source, lend: Lend): Promise<Source> {
  const { head, rest } = await peek(blob);
  const found = sniffCompression(head) ?? "none";
  if (found === "none") return rest;
  const content = decompress(copies(rest));
  // The output of a program arrives in pieces that depend on timing.
  return found === "xz" || found === "bzip2" ? evenPieces(content, lend) : content;
}

/** Passes the pieces on. @throws AppError image_digest_mismatch at their end */
export async function* verifyContent(
  pieces: AsyncIterable<Piece>,
  diffId: string,
): AsyncGenerator<Piece> {
  const hash = diffId === "" ? undefined : createHash("sha256");
  for await (const piece of pieces) {
    hash?.update(piece.bytes);
    yield piece;
  }
  const found = hash === undefined ? diffId : `sha256:${hash.digest("hex")}`;
  if (found === diffId) return;
  throw new AppError("image_digest_mismatch", "a layer's content does not match its diff id", {
    meta: { expected: diffId, found },
  });
}
