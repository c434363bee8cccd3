/** Writes the files of a backup's templates and snapshots, and those that its sandboxes share. */
import { viewEncodedManifest, type BundleFile, type ExportParts } from "../../../domain/index.ts";
import type { Export } from "../bundles/exports.ts";
import { MANIFEST, chunksName, splitSegments } from "../bundles/format.ts";
import { deflateChunkManifest, member, segmentMember } from "../bundles/write.ts";
import { ChunkOrigins } from "./chunk-origins.ts";
import { deflatedChunksName, toJson } from "./format.ts";
import { SNAPSHOT } from "./sandbox-format.ts";

export class FileWriter {
  readonly #origins: ChunkOrigins | undefined;
  /** Of the images, and of the other files that came by their digests. */
  readonly #digests = new Set<string>();

  /** @param isShared each chunk is written once; otherwise each file is whole */
  constructor({ isShared }: { readonly isShared: boolean }) {
    this.#origins = isShared ? new ChunkOrigins() : undefined;
  }

  hasFile = (digest: string): boolean => this.#digests.has(digest);

  /** Closes the export. */
  async *write(bundle: Export): AsyncGenerator<Uint8Array> {
    const { manifest, body, parts } = bundle;
    try {
      yield* member(MANIFEST, toJson(manifest));
      for (const [index, file] of manifest.files.entries()) {
        if (index > 0 || !this.hasFile(file.digest)) yield* this.#writeFile(index, parts);
      }
      this.#digests.add(manifest.artifact.digest);
    } finally {
      await body.return?.();
    }
  }

  /** Like `write`, for a snapshot that comes as its layers. */
  async *writeLayered({ manifest, body, parts }: Export): AsyncGenerator<Uint8Array> {
    try {
      yield* member(SNAPSHOT, toJson(manifest));
      yield* this.writeShared(manifest.files, parts);
    } finally {
      await body.return?.();
    }
  }

  /** Leaves out the files that have occurred before. */
  async *writeShared(files: readonly BundleFile[], parts: ExportParts): AsyncGenerator<Uint8Array> {
    for (const [index, { digest }] of files.entries()) {
      if (!this.hasFile(digest)) yield* this.#writeFile(index, parts);
      this.#digests.add(digest);
    }
  }

  async *#writeFile(index: number, parts: ExportParts): AsyncGenerator<Uint8Array> {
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
}
