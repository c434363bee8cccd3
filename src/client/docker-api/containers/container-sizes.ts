/** The sizes of `ps --size`, `inspect --size` and `system df`. */
import PQueue from "p-queue";
import type { ImageInfo } from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import { listImages } from "../images/images.ts";
import { ignoreErrors } from "../protocol/errors.ts";
import type { Container } from "./containers.ts";

export const getTemplateId = ({ sandbox }: Container): string =>
  sandbox.variant_of ?? sandbox.template_id;

/** @returns the sizes in the order of the containers */
export async function measureContainers(
  client: Client,
  containers: readonly Container[],
  knownImages?: readonly ImageInfo[],
) {
  const images = knownImages ?? (await listImages(client));
  const measure = async (container: Container) => {
    const stats = await client
      .call("GET /v1/sandboxes/{id}/stats", { params: container.params })
      .catch(ignoreErrors("sandbox_not_found", "sandbox_unavailable", "peer_unreachable"));
    const image = images.find(({ template_id }) => template_id === getTemplateId(container));
    const SizeRw = stats?.disk_host_bytes ?? 0;
    return { SizeRw, SizeRootFs: SizeRw + (image?.size_bytes ?? 0) };
  };
  return new PQueue({ concurrency: 8 }).addAll(
    containers.map((container) => () => measure(container)),
  );
}
