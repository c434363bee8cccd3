/** Writes the files of a backup's templates and snapshots. */
import { viewEncodedManifest } from "../../../domain/index.ts";
import { createStreamedParts } from "../bundles/export-parts.ts";
import type { Export } from "../bundles/exports.ts";
import { MANIFEST, chunksName, splitSegments } from "../bundles/format.ts";
import { deflateChunkManifest, member, segmentMember } from "../bundles/write.ts";
import { ChunkOrigins } from "./chunk-origins.ts";
import { deflatedChunksName, toJson } from "./format.ts";

export class FileWriter {
  readonly #origins: ChunkOrigins | undefined;
  readonly #images = new Set<string>();

  /** @param isShared each chunk is written once; otherwise files are whole, as 0.4.0 reads them */
  constructor({ isShared }: { readonly isShared: boolean }) {
    this.#origins = isShared ? new ChunkOrigins() : undefined;
  }

  hasImage = (digest: string): boolean => this.#images.has(digest);

  /** Closes the export. */
  async *write(bundle: Export): AsyncGenerator<Uint8Array> {
    const { manifest, body, parts = createStreamedParts(manifest, body) } = bundle;
    try {
      yield* member(MANIFEST, toJson(manifest));
      for (const [index, file] of manifest.files.entries()) {
        if (index === 0 && this.hasImage(file.digest)) continue;
        const chunks = await parts.readChunkManifest(index);
        yield* this.#origins === undefined
          ? member(chunksName(index), viewEncodedManifest(chunks))
          : member(deflatedChunksName(index), await deflateChunkManifest(chunks));
        let number = 0;
        for (const segment of splitSegments(chunks, this.#origins?.add(chunks))) {
          const encoded = await parts.readSegment(index, segment.chunks);
          yield* segmentMember(index, number++, segment, encoded);
        }
      }
      this.#images.add(manifest.artifact.digest);
    } finally {
      await body.return?.();
    }
  }
}
