/** Decompresses and verifies the layers that the main thread sends, for the tree thread. */
import { PipeReader, PipeWriter } from "./layer-pipe.ts";
import { layerContent, type LayerFacts } from "./layers/layer-content.ts";
import { serializeError, type DecoderInput } from "./rootfs-messages.ts";

/** Ends when a pipe is closed or a layer fails. */
export async function runDecoder({ layers, blobs, contents }: DecoderInput): Promise<void> {
  const reader = new PipeReader([blobs]);
  const writer = new PipeWriter(contents);
  async function* readBlob(layer: number): AsyncGenerator<Uint8Array> {
    for await (const { bytes } of reader.read(layer)) yield bytes;
  }
  for (let at = await reader.nextLayer(); at !== undefined; at = await reader.nextLayer()) {
    try {
      for await (const piece of layerContent(layers[at] as LayerFacts, readBlob(at), writer.lend)) {
        await writer.write(at, piece.bytes, piece.blobBytes);
      }
      writer.end(at);
    } catch (error) {
      writer.end(at, serializeError(error));
      break;
    }
  }
  blobs.port.close();
  contents.port.close();
}
