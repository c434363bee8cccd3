/** Reads images from an OCI image layout, in a folder or an archive. */
import { z } from "zod";
import { AppError } from "../../domain/index.ts";
import type { LayerDescriptor, Platform } from "../../domain/index.ts";
import { MAGIC_BYTES, sniffCompression } from "../../formats/compression/compression.ts";
import { digestHex, limitStream } from "../../formats/oci/digest.ts";
import type { FileSet } from "../../formats/oci/file-set.ts";
import { readChild, readImage } from "./image.ts";
import type { Documents, ImageContent } from "./image.ts";
import { INDEX_TYPE, isForeign, parseDocument, parseJson, parseManifest } from "./manifest.ts";
import { refused } from "../../formats/oci/refusals.ts";
import type { Descriptor } from "./manifest.ts";
import { choosePlatform, isAttestation } from "./platform.ts";
import { isSameName } from "../../formats/oci/reference.ts";

const REF_NAME = "org.opencontainers.image.ref.name";
/** Annotation of containerd with the full name, next to the short one. */
const FULL_NAME = "io.containerd.image.name";

const layoutSchema = z.object({ imageLayoutVersion: z.string() });

const blobPath = (digest: string): string => `blobs/sha256/${digestHex(digest)}`;

/**
 * Reads the image that `tag` names, or the only image if there is no tag.
 * @throws AppError image_not_found, invalid_image_reference, image_platform_missing, image_refused,
 * image_digest_mismatch
 */
export async function readLayout(
  files: FileSet,
  tag: string | undefined,
  platform: Platform,
): Promise<ImageContent> {
  const marker = parseJson(await (await files.find("oci-layout")).read(), "oci-layout");
  const { imageLayoutVersion } = parseDocument(layoutSchema, marker, "oci-layout");
  if (!/^1\./.test(imageLayoutVersion)) {
    throw refused("layout_version", "the image layout has an unknown version");
  }
  const index = parseManifest(await (await files.find("index.json")).read(), INDEX_TYPE);
  if (index.kind !== "index") throw refused("invalid_index", "index.json is not an index");
  const documents: Documents = {
    readManifest: async ({ digest, mediaType }) => ({
      bytes: await (await files.find(blobPath(digest))).read(),
      mediaType,
    }),
    readConfig: async ({ digest }) => await (await files.find(blobPath(digest))).read(),
  };
  const candidates = selectByTag(index.manifests, tag);
  const [only] = candidates;
  const chosen =
    candidates.length === 1 && only !== undefined ? only : choosePlatform(candidates, platform);
  const content = await readImage(await readChild(chosen, documents), documents, platform);
  return { ...content, layers: await Promise.all(content.layers.map(correct(files))) };
}

/** Reads a layer's blob, limited to its size. */
export async function* openLayoutLayer(
  files: FileSet,
  layer: LayerDescriptor,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  const file = await files.find(blobPath(layer.digest));
  yield* limitStream(file.stream(signal), layer);
}

const imageNames = ({ annotations }: Descriptor): string[] =>
  [annotations?.[REF_NAME], annotations?.[FULL_NAME]].filter((name) => name !== undefined);

/**
 * Several entries with one name are the same image for different platforms. Without a tag, entries
 * that have a name go before those that have none, such as attestations.
 */
function selectByTag(
  manifests: readonly Descriptor[],
  tag: string | undefined,
): readonly Descriptor[] {
  const available = [...new Set(manifests.flatMap(imageNames))].slice(0, 50);
  const tagged = manifests.filter((descriptor) =>
    imageNames(descriptor).some((name) => tag === undefined || isSameName(name, tag)),
  );
  if (tag !== undefined && tagged.length === 0) {
    const message = `the image layout has no image of that name; it contains ${list(available)}`;
    throw new AppError("image_not_found", message, { meta: { available } });
  }
  const found =
    tagged.length > 0 ? tagged : manifests.filter((manifest) => !isAttestation(manifest));
  if (found.length === 0) throw new AppError("image_not_found", "the image layout is empty");
  if (countImages(found) > 1) throw severalImages("the image layout", available);
  return [...new Map(found.map((descriptor) => [descriptor.digest, descriptor])).values()];
}

/** Counts images by their content, because one image may have several names. */
function countImages(manifests: readonly Descriptor[]): number {
  const byName = new Map<string, Set<string>>();
  for (const { annotations, digest } of manifests) {
    const name = annotations?.[FULL_NAME] ?? annotations?.[REF_NAME] ?? "";
    byName.set(name, (byName.get(name) ?? new Set()).add(digest));
  }
  return new Set([...byName.values()].map((digests) => [...digests].sort().join())).size;
}

const list = (names: readonly string[]): string =>
  names.length === 0 ? "no named one" : names.join(", ");

export const severalImages = (what: string, available: readonly string[]): AppError => {
  const detail = `${what} holds several images; name one of: ${list(available)}`;
  return new AppError("invalid_image_reference", detail, {
    meta: { available, errors: [{ pointer: "/source_image_ref", detail }] },
  });
};

const correct =
  (files: FileSet) =>
  async (layer: LayerDescriptor): Promise<LayerDescriptor> => {
    const file = await files.find(blobPath(layer.digest)).catch((error: unknown) => {
      if (!isForeign(layer.mediaType)) throw error;
      const message = `a layer is stored outside of the image: ${layer.mediaType}`;
      throw refused("foreign_layer", message, error);
    });
    const compression = sniffCompression(await file.start(MAGIC_BYTES)) ?? layer.compression;
    return { ...layer, compression };
  };
