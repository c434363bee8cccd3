/** Reads chosen chunks of an export, so that a backup skips the chunks that it has already. */
import { AppError, chunkCount, type ExportParts } from "../../../domain/index.ts";
import { toSegment } from "./format.ts";
import { encodeSegment, readContent, type BundleContent } from "./write.ts";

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
