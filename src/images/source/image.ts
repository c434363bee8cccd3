/** Reads manifest and config of an image for a platform, beginning with its first document. */
import type { ImageConfig, LayerDescriptor, Platform } from "../../domain/index.ts";
import { computeDigest, verifyBytes } from "../../formats/oci/digest.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { joinLayers, parseConfig, parseManifest } from "./manifest.ts";
import { refused, documentTooLarge } from "../../formats/oci/refusals.ts";
import type { Descriptor } from "./manifest.ts";
import { choosePlatform } from "./platform.ts";

export interface Document {
  readonly bytes: Uint8Array;
  readonly mediaType: string;
}

/** Source of documents. Their content is verified here. */
export interface Documents {
  readManifest(descriptor: Descriptor): Promise<Document>;
  readConfig(descriptor: Descriptor): Promise<Uint8Array>;
}

export interface ImageContent {
  readonly digest: string;
  /** Digests of the documents that led to the image: the first is what the reference names. */
  readonly documents?: readonly string[];
  readonly config: ImageConfig;
  readonly layers: readonly LayerDescriptor[];
}

/**
 * Follows indexes to the platform's manifest, and reads its config. Every document except the first
 * is checked against its descriptor. The caller must check the first.
 * @throws AppError image_refused, image_platform_missing, image_digest_mismatch
 */
export async function readImage(
  first: Document,
  documents: Documents,
  platform: Platform,
): Promise<ImageContent> {
  let document = first;
  const seen: string[] = [];
  for (let depth = 0; depth <= SOURCE_LIMITS.indexDepth; depth += 1) {
    const parsed = parseManifest(document.bytes, document.mediaType);
    const digest = computeDigest(document.bytes);
    seen.push(digest);
    if (parsed.kind === "manifest") {
      checkSize(parsed.config);
      const configBytes = await documents.readConfig(parsed.config);
      verifyBytes(configBytes, { digest: parsed.config.digest, sizeBytes: parsed.config.size });
      const { config, diffIds } = parseConfig(configBytes, platform);
      const layers = joinLayers(parsed.layers, diffIds);
      return { digest, documents: seen, config, layers };
    }
    document = await readChild(choosePlatform(parsed.manifests, platform), documents);
  }
  throw refused("index_too_deep", "the image's indexes are nested too deeply");
}

/** Reads and verifies the document of a descriptor. */
export async function readChild(chosen: Descriptor, documents: Documents): Promise<Document> {
  checkSize(chosen);
  const document = await documents.readManifest(chosen);
  verifyBytes(document.bytes, { digest: chosen.digest, sizeBytes: chosen.size });
  return { bytes: document.bytes, mediaType: chosen.mediaType || document.mediaType };
}

export function checkSize(descriptor: Descriptor): void {
  if (descriptor.size <= SOURCE_LIMITS.documentBytes) return;
  throw documentTooLarge(descriptor.digest);
}
