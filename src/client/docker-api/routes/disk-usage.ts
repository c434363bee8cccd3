/** `docker system df`. */
import PQueue from "p-queue";
import { STEP_TYPE, describeStep, listCachedSteps } from "../images/build-cache.ts";
import { summarizeContainer } from "../containers/container-views.ts";
import type { Container } from "../containers/containers.ts";
import type { Engine } from "../engine.ts";
import { ignoreErrors } from "../protocol/errors.ts";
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
  const getTemplateId = ({ sandbox }: Container) => sandbox.variant_of ?? sandbox.template_id;
  const measure = async (container: Container) => {
    const stats = await client
      .call("GET /v1/sandboxes/{id}/stats", { params: container.params })
      .catch(ignoreErrors("sandbox_not_found", "sandbox_unavailable", "peer_unreachable"));
    const image = images.find(({ template_id }) => template_id === getTemplateId(container));
    const SizeRw = stats?.disk_host_bytes ?? 0;
    return {
      ...summarizeContainer(container, io.clock.now()),
      SizeRw,
      SizeRootFs: SizeRw + (image?.size_bytes ?? 0),
    };
  };
  const { shared, totalBytes } = measureImages(images);
  return {
    LayersSize: totalBytes,
    Images: images.map((image) => ({
      ...summarizeImage(image, shared.get(image.template_id)),
      Containers: containers.filter((one) => getTemplateId(one) === image.template_id).length,
    })),
    Containers: await new PQueue({ concurrency: 8 }).addAll(
      containers.map((one) => () => measure(one)),
    ),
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
