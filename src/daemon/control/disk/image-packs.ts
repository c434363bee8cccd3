/** Reports what the images that this node holds in packs take, together and alone. */
import { CLUSTER, projectField, type ImagePacks } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

const MAX_LARGEST = 5;
/** Every large write measures the disk, and must not examine every image each time. */
const FRESH_MS = 2_000;

export interface ImagePackDeps extends NodeDeps<"store" | "catalog" | "clock"> {
  /** Lists the ids of the templates that keep an artifact. */
  readonly listTemplates: (artifactId: string) => readonly string[];
}

function measureImages({ store, catalog, listTemplates }: ImagePackDeps) {
  const packed = new Set(store.packed?.list());
  const held = store.inventory().filter(({ artifact }) => packed.has(artifact.digest));
  const images = [...new Map(held.map(({ artifact }) => [artifact.digest, artifact])).values()];
  const largest = images
    .map((artifact) => ({ artifact, own_bytes: store.diskBytes(artifact.digest) ?? 0 }))
    .filter(({ own_bytes }) => own_bytes > 0)
    .sort((a, b) => b.own_bytes - a.own_bytes)
    .slice(0, MAX_LARGEST)
    .map(({ artifact: { artifact_id, source_image_ref: image, data_bytes }, own_bytes }) => {
      const template = catalog.get(CLUSTER, "template", listTemplates(artifact_id)[0] ?? "")?.value;
      const user = template && { template_id: template.template_id, ...projectField(template) };
      return { artifact_id, ...user, image, bytes: data_bytes, own_bytes };
    });
  const dropped = new Set<string>();
  for (const { value } of catalog.list("template"))
    if (value?.image_dropped === true) dropped.add(value.artifact_id ?? "");
  for (const { artifact } of held) dropped.delete(artifact.artifact_id);
  return {
    unshared_bytes: images.reduce((sum, { data_bytes }) => sum + data_bytes, 0),
    largest,
    ...(dropped.size > 0 && { dropped_images: dropped.size }),
  };
}

/** The result returns undefined while the node has no packs. */
export function createImagePackMeter(deps: ImagePackDeps): () => ImagePacks | undefined {
  const { store, clock } = deps;
  let last: { atMs: number; usage: string; images: ReturnType<typeof measureImages> } | undefined;
  return () => {
    const { bytes = 0, unusedBytes = 0, images = 0, problem } = store.packed?.usage() ?? {};
    if (bytes + images === 0 && problem === undefined) return undefined;
    const [atMs, usage] = [clock.monotonic(), [bytes, unusedBytes, images].join()];
    if (last?.usage !== usage || atMs - last.atMs > FRESH_MS)
      last = { atMs, usage, images: measureImages(deps) };
    return {
      bytes,
      unused_bytes: unusedBytes,
      images,
      ...last.images,
      ...(problem && { problem }),
    };
  };
}
