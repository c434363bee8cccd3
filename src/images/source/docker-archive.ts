/**
 * Reads images that `docker save` and `skopeo copy … docker-archive:` have written.
 * Such an archive has no manifest with a digest; its manifest.json only lists paths. The image's
 * digest is therefore that of its config, which docker shows as the image id. The config lists the
 * digests of all uncompressed layers, so it identifies the content, whatever the file's name, its
 * author and the compression are.
 */
import { z } from "zod";
import { AppError } from "../../domain/index.ts";
import type { LayerDescriptor, Platform } from "../../domain/index.ts";
import type { ArchiveFiles } from "../../formats/oci/archive.ts";
import { MAGIC_BYTES, sniffCompression } from "../../formats/compression/compression.ts";
import { computeDigest, isDigest, limitStream, wrongDigest } from "../../formats/oci/digest.ts";
import type { ImageFile } from "../../formats/oci/file-set.ts";
import type { ImageContent } from "./image.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { joinLayers, parseConfig, parseDocument, parseJson } from "./manifest.ts";
import { refused } from "../../formats/oci/refusals.ts";
import { severalImages } from "./oci-layout.ts";
import { isSameName } from "../../formats/oci/reference.ts";

const manifestSchema = z
  .array(
    z.object({
      Config: z.string().min(1),
      RepoTags: z.array(z.string()).nullish(),
      Layers: z.array(z.string().min(1)).max(SOURCE_LIMITS.layers).nullish(),
      /** Layers that `load` has left out, because their states are saved. */
      ConvertedLayers: z
        .array(
          z.object({
            path: z.string(),
            size: z.number().int().nonnegative(),
            compression: z.enum(["none", "gzip", "zstd", "xz", "bzip2"]),
          }),
        )
        .max(SOURCE_LIMITS.layers)
        .default([]),
    }),
  )
  .max(10_000);
type Entry = z.output<typeof manifestSchema>[number];

const LAYER_TYPE = "application/vnd.oci.image.layer.v1.tar";

type LayerFile = Pick<ImageFile, "sizeBytes" | "stream">;

export interface DockerImage extends ImageContent {
  readonly files: readonly LayerFile[];
}

/**
 * @param select a reference in the archive's `RepoTags`, or `@<index>`
 * @throws AppError image_not_found, invalid_image_reference (several images), image_refused,
 * image_platform_missing, image_digest_mismatch
 */
export async function readDockerArchive(
  archive: ArchiveFiles,
  select: string | undefined,
  platform: Platform,
): Promise<DockerImage> {
  if (!archive.has("manifest.json")) {
    throw refused(
      "invalid_archive",
      "the archive has no manifest.json: it holds no image, or docker 1.9 or older wrote it",
    );
  }
  const bytes = await (await archive.find("manifest.json")).read();
  const entries = parseDocument(manifestSchema, parseJson(bytes, "manifest"), "manifest");
  const entry = selectEntry(entries, select);
  const configBytes = await (await archive.find(entry.Config)).read();
  const digest = computeDigest(configBytes);
  const named = /([0-9a-f]{64})(?:\.json)?$/.exec(entry.Config)?.[1];
  if (named !== undefined && `sha256:${named}` !== digest) {
    throw wrongDigest(`sha256:${named}`, digest);
  }
  const { config, diffIds } = parseConfig(configBytes, platform);
  const paths = entry.Layers ?? [];
  const files = await Promise.all(paths.map((path) => findLayer(archive, entry, path)));
  const descriptors: { mediaType: string; digest: string; size: number }[] = [];
  for (const [index, file] of files.entries()) {
    const { compression: kind } = file;
    const diffId = diffIds[index] ?? "";
    const known = kind === "none" ? diffId : digestInPath(paths[index] ?? "");
    descriptors.push({
      mediaType: kind === "none" ? LAYER_TYPE : `${LAYER_TYPE}+${kind}`,
      // The digest of a compressed layer may be unknown. Its content is checked by its diff id.
      digest: known ?? "",
      size: file.sizeBytes,
    });
  }
  const layers = joinLayers(descriptors, diffIds);
  return { digest, config, layers, files };
}

async function findLayer(archive: ArchiveFiles, entry: Entry, path: string) {
  const converted = entry.ConvertedLayers.find((layer) => layer.path === path);
  if (converted === undefined) {
    const file = await archive.find(path);
    return { ...file, compression: sniffCompression(await file.start(MAGIC_BYTES)) ?? "none" };
  }
  const stream = (): never => {
    const text = `the image archive leaves out ${path.slice(0, 200)}, which is not converted here`;
    throw new AppError("image_not_found", `${text}: load the whole archive`);
  };
  return { sizeBytes: converted.size, compression: converted.compression, stream };
}

/** Returns the stored layer, limited to its size. */
export function openDockerLayer(
  file: LayerFile,
  layer: LayerDescriptor,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  return limitStream(file.stream(signal), layer);
}

/** With the containerd store, docker names compressed blobs by their digest. */
function digestInPath(path: string): string | undefined {
  const digest = `sha256:${/(?:^|\/)blobs\/sha256\/([0-9a-f]{64})$/.exec(path)?.[1] ?? ""}`;
  return isDigest(digest) ? digest : undefined;
}

function selectEntry(entries: readonly Entry[], select: string | undefined): Entry {
  const available = entries.flatMap(({ RepoTags }) => RepoTags ?? []).slice(0, 50);
  const [only, ...others] = entries;
  if (select === undefined && only !== undefined) {
    if (others.length > 0) throw severalImages("the docker archive", available);
    return only;
  }
  const position = /^@(\d{1,5})$/.exec(select ?? "")?.[1];
  const found =
    position === undefined
      ? entries.find(({ RepoTags }) =>
          (RepoTags ?? []).some((tag) => isSameName(tag, select ?? "")),
        )
      : entries[Number(position)];
  if (found !== undefined) return found;
  const there = available.length === 0 ? "no named one" : available.join(", ");
  throw new AppError(
    "image_not_found",
    `the docker archive has no such image; it contains ${there}`,
    {
      meta: { available },
    },
  );
}
