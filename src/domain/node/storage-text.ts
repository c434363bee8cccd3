/** Describes a node's chunk store and packs, for the command line, the page and doctor. */
import { formatBytes } from "../base/bytes.ts";
import type { ChunkStoreStatus, ImagePacks } from "./storage-status.ts";

export function chunkStoreText(status: ChunkStoreStatus): string {
  const { bytes, limit_bytes, images, waiting_guests: waiting, problem } = status;
  const size = `${formatBytes(bytes)} of at most ${formatBytes(limit_bytes)}`;
  return [
    `${size} in chunks, for ${images} on-demand ${images === 1 ? "image" : "images"}`,
    ...(waiting === 0 ? [] : [`${waiting} ${waiting === 1 ? "guest waits" : "guests wait"}`]),
    ...(problem === undefined ? [] : [problem]),
  ].join("; ");
}

export function imagePacksText(packs: ImagePacks): string {
  const { bytes, unused_bytes, unshared_bytes, images, dropped_images, problem } = packs;
  return [
    `${images} ${images === 1 ? "image" : "images"} in ${formatBytes(bytes)} of packs`,
    `${formatBytes(unshared_bytes)} unshared`,
    `${formatBytes(unused_bytes)} unused`,
    ...(dropped_images ? [`${dropped_images} dropped until their next use`] : []),
    ...(problem === undefined ? [] : [problem]),
  ].join("; ");
}

/** Such as `tpl-1 debian:13 of project acme (1.2 GiB)`. Blank without images. */
export const largestImagesText = ({ largest }: ImagePacks): string =>
  largest
    .map(({ template_id, artifact_id, image, project, own_bytes }) => {
      const owner = project === undefined ? "" : ` of project ${project}`;
      return `${template_id ?? artifact_id} ${image}${owner} (${formatBytes(own_bytes)})`;
    })
    .join(", ");
