import type { LayerDescriptor, ResolvedImage } from "../../src/domain/index.ts";
import { splitPieces, sha256 } from "./layers.ts";

export interface ImageLayer {
  blob: Buffer | (() => AsyncIterable<Uint8Array>);
  compression?: LayerDescriptor["compression"];
  digest?: string;
  diffId?: string;
  sizeBytes?: number;
}

/**
 * Creates an image as a source would have resolved it, from the given layers. A missing diff id is
 * not checked.
 */
export function createImage(layers: readonly ImageLayer[], digest = sha256(Buffer.from("image"))) {
  const opened: number[] = [];
  const image: ResolvedImage = {
    digest,
    reference: "test",
    config: {
      architecture: "amd64",
      os: "linux",
      entrypoint: [],
      cmd: [],
      env: [],
      working_dir: "",
      user: "",
      exposed_ports: [],
      labels: {},
    },
    layers: layers.map(({ blob, compression = "none", digest: named, diffId = "", sizeBytes }) => ({
      digest: named ?? (Buffer.isBuffer(blob) ? sha256(blob) : ""),
      sizeBytes: sizeBytes ?? (Buffer.isBuffer(blob) ? blob.length : 0),
      mediaType: "application/vnd.oci.image.layer.v1.tar",
      compression,
      diffId,
    })),
    async *openLayer(index, options) {
      opened.push(index);
      const blob = layers[index]!.blob;
      for await (const bytes of Buffer.isBuffer(blob) ? splitPieces(blob) : blob()) {
        options?.signal?.throwIfAborted();
        options?.onBytes?.(bytes.length);
        yield bytes;
      }
    },
    close: async () => undefined,
  };
  return { image, opened };
}
