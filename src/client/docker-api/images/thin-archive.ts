/**
 * Leaves the layers out of an image archive that the cluster has converted for an earlier `load`,
 * so that they are neither sent nor stored again. The daemon needs only their size and compression,
 * which `ConvertedLayers` in the manifest gives by their path.
 */
import { isAppError } from "../../../domain/index.ts";
import { MAGIC_BYTES, sniffCompression } from "../../../formats/compression/compression.ts";
import type { ArchiveFiles } from "../../../formats/oci/archive.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../../formats/tar/tar-writer.ts";
import { createUpload, type Upload } from "../../dockerfile/archive.ts";
import type { Engine } from "../engine.ts";
import { getIdentity, listImages } from "./images.ts";

export interface ArchivedImage {
  /** Paths in the archive. */
  readonly config: string;
  readonly layers: readonly string[];
  readonly diffIds: readonly string[];
}

/** Images with the most common layers that are examined. */
const MAX_CANDIDATES = 4;

const fileHeaders = (name: string, sizeBytes: number): Buffer[] =>
  tarHeaders({
    kind: "file",
    name: Buffer.from(name).toString("latin1"),
    linkName: "",
    mode: 0o644,
    sizeBytes,
    uid: 0,
    gid: 0,
    mtimeSeconds: 0,
    deviceMajor: 0,
    deviceMinor: 0,
  });

function countCommon(a: readonly string[], b: readonly string[]): number {
  const differing = a.findIndex((diffId, at) => diffId !== b[at]);
  return differing < 0 ? a.length : differing;
}

/** Only an image with parts has saved the states of its layers. */
async function hasStates({ client }: Engine, id: string): Promise<boolean> {
  try {
    const { artifact_id } = await client.call("GET /v1/templates/{id}", { params: { id } });
    const artifact = await client.call("GET /v1/artifacts/{id}", { params: { id: artifact_id } });
    return artifact.parts !== undefined && artifact.source_image_ref.startsWith("docker-archive:");
  } catch (error) {
    if (isAppError(error)) return false;
    throw error;
  }
}

/** Returns the paths of the layers that some image of the archive still needs. */
async function findNeededLayers(engine: Engine, images: readonly ArchivedImage[]) {
  const known = await listImages(engine.client);
  const needed = new Set<string>();
  for (const { layers, diffIds } of images) {
    const candidates = known
      .map((image) => ({
        id: image.template_id,
        count: countCommon(diffIds, getIdentity(image).layers),
      }))
      .filter(({ count }) => count > 0)
      .sort((a, b) => b.count - a.count);
    let converted = 0;
    for (const { id, count } of candidates.slice(0, MAX_CANDIDATES)) {
      if (count > converted && (await hasStates(engine, id))) converted = count;
    }
    for (const path of layers.slice(converted)) needed.add(path);
  }
  return needed;
}

/**
 * The conversion of the result fails if the states are gone, or belong to other blobs.
 * @returns undefined if no layer can be left out. Otherwise `archive` must stay open.
 */
export async function createThinArchive(
  engine: Engine,
  archive: ArchiveFiles,
  images: readonly ArchivedImage[],
): Promise<Upload | undefined> {
  const needed = await findNeededLayers(engine, images);
  if (images.every(({ layers }) => layers.every((path) => needed.has(path)))) return undefined;
  const entries = [];
  for (const { config, layers } of images) {
    const converted = [];
    for (const path of layers.filter((layer) => !needed.has(layer))) {
      const file = await archive.find(path);
      const compression = sniffCompression(await file.start(MAGIC_BYTES)) ?? "none";
      converted.push({ path, size: file.sizeBytes, compression });
    }
    entries.push({ Config: config, Layers: layers, ConvertedLayers: converted });
  }
  const manifest = Buffer.from(JSON.stringify(entries));
  return createUpload(async function* () {
    yield* [
      ...fileHeaders("manifest.json", manifest.length),
      manifest,
      paddingFor(manifest.length),
    ];
    for (const path of new Set([...images.map(({ config }) => config), ...needed])) {
      const file = await archive.find(path);
      yield* fileHeaders(path, file.sizeBytes);
      yield* file.stream();
      yield paddingFor(file.sizeBytes);
    }
    yield ARCHIVE_END;
  });
}
