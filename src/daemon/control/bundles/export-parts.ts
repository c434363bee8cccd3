/** Reads chosen chunks of an export, so that a backup skips the chunks that it has already. */
import {
  AppError,
  BUNDLE_MANIFEST_BYTES,
  chunkCount,
  type BundleManifest,
  type ChunkManifest,
} from "../../../domain/index.ts";
import { MANIFEST, SIGNATURE, splitRun, toSegment } from "./format.ts";
import { BundleInput } from "./input.ts";
import { Members, readChunks, readRuns } from "./read.ts";
import { encodeSegment, readContent, type BundleContent } from "./write.ts";

/** Request files and chunks in ascending order, and a file's chunk manifest before its chunks. */
export interface ExportParts {
  /** @param file a position in the bundle's `files` */
  readChunkManifest(file: number): Promise<ChunkManifest>;
  /** @returns the verified chunks, as `encodeSegment` encodes them */
  readSegment(file: number, chunks: readonly number[]): Promise<Uint8Array>;
}

export const noSuchPart = (): AppError =>
  new AppError("invalid_request", "the export has no such file or chunk");

export function createLocalParts(contents: readonly BundleContent[]): ExportParts {
  const getContent = (file: number): BundleContent => {
    const content = contents[file];
    if (content === undefined) throw noSuchPart();
    return content;
  };
  return {
    readChunkManifest: async (file) => getContent(file).manifest,
    async readSegment(file, chunks) {
      const content = getContent(file);
      if (chunks.some((index) => index >= chunkCount(content.manifest))) throw noSuchPart();
      return encodeSegment(await readContent(content, toSegment(content.manifest, chunks)));
    },
  };
}

/** Picks the parts out of a whole bundle, which is all that a node of 0.4.0 sends. */
export function createStreamedParts(
  { files }: BundleManifest,
  body: AsyncIterable<Uint8Array>,
): ExportParts {
  async function* listParts() {
    const members = new Members(new BundleInput(body, () => undefined));
    for (const name of [MANIFEST, SIGNATURE]) {
      await members.next([name], { min: 1, max: BUNDLE_MANIFEST_BYTES });
    }
    for (const [number, file] of files.entries()) {
      const manifest = await readChunks(members, number, file);
      yield { number, manifest, index: undefined, bytes: new Uint8Array() };
      for await (const run of readRuns(members, number, file, manifest)) {
        for (const { index, bytes } of splitRun(run)) yield { number, manifest, index, bytes };
      }
    }
  }
  const parts = listParts();
  const skipTo = async (file: number, index?: number) => {
    for (;;) {
      const next = await parts.next();
      if (next.done === true) throw noSuchPart();
      if (next.value.number === file && next.value.index === index) return next.value;
    }
  };
  return {
    readChunkManifest: async (file) => (await skipTo(file)).manifest,
    async readSegment(file, chunks) {
      const found: Uint8Array[] = [];
      for (const index of chunks) found.push((await skipTo(file, index)).bytes);
      return encodeSegment(Buffer.concat(found));
    },
  };
}
