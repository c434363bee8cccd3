/** `docker system df`. */
import { STEP_TYPE, describeStep, listCachedSteps } from "../images/build-cache.ts";
import { summarizeContainer } from "../containers/container-views.ts";
import { getTemplateId, measureContainers } from "../containers/container-sizes.ts";
import type { Engine } from "../engine.ts";
import { summarizeImage } from "./image-routes.ts";
import { listImages, measureImages } from "../images/images.ts";
import { describeVolume, listVolumes } from "./volume-routes.ts";

export async function reportDiskUsage(engine: Engine) {
  const { io, client } = engine;
  const [images, containers, volumes, steps] = await Promise.all([
    listImages(client),
    engine.containers.list(),
    listVolumes(engine),
    listCachedSteps(client),
  ]);
  const sizes = await measureContainers(client, containers, images);
  const { shared, totalBytes } = measureImages(images);
  return {
    LayersSize: totalBytes,
    Images: images.map((image) => ({
      ...summarizeImage(image, shared.get(image.template_id)),
      Containers: containers.filter((container) => getTemplateId(container) === image.template_id)
        .length,
    })),
    Containers: containers.map((container, at) => ({
      ...summarizeContainer(container, io.clock.now()),
      ...sizes[at],
    })),
    Volumes: volumes.map((volume) => ({
      ...describeVolume(volume),
      UsageData: { Size: volume.used_bytes, RefCount: volume.users.length },
    })),
    BuildCache: steps.map((step) => ({
      ID: step.id,
      Type: STEP_TYPE,
      Description: describeStep(step),
      InUse: step.in_use,
      Shared: false,
      Size: step.bytes,
      CreatedAt: step.used_at,
      LastUsedAt: step.used_at,
    })),
  };
}
