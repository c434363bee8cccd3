/** Describes the images that a node holds in packs, for the command line, the page and doctor. */
import { formatBytes } from "../base/bytes.ts";
import type { ImagePacks } from "./storage-status.ts";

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
