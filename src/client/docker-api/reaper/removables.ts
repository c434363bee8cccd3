/** The objects that a reaper can remove. */
import type { Engine } from "../engine.ts";
import { ignoreErrors } from "../protocol/errors.ts";
import { listImages, removeImage } from "../images/images.ts";
import { isDockers, listNetworks, removeNetwork } from "../routes/network-routes.ts";
import { listVolumes, removeVolume } from "../routes/volume-routes.ts";

export interface Removable {
  /** Its kind and its id. */
  readonly key: string;
  readonly labels: Readonly<Record<string, string>> | undefined;
  /** Succeeds if the object is gone already. */
  readonly remove: () => Promise<unknown>;
}

/** Containers come first, because they keep the other objects in use. */
export async function listRemovables(engine: Engine): Promise<Removable[]> {
  const { client, containers, watch } = engine;
  const [sandboxes, networks, volumes, images] = await Promise.all([
    containers.listAllSandboxes(),
    listNetworks(engine),
    listVolumes(engine),
    listImages(client),
  ]);
  return [
    ...sandboxes.map(({ sandbox_id, labels }) => ({
      key: `container ${sandbox_id}`,
      labels,
      async remove() {
        const found = await containers.find(sandbox_id);
        if (found !== undefined)
          await watch.change(found, () => containers.delete(found.sandbox, { volumes: true }));
      },
    })),
    ...networks.filter(isDockers).map((network) => ({
      key: `network ${network.network_id}`,
      labels: network.labels,
      remove: () => removeNetwork(engine, network).catch(ignoreErrors("network_not_found")),
    })),
    ...volumes.map(({ name, labels }) => ({
      key: `volume ${name}`,
      labels,
      remove: () => removeVolume(engine, name).catch(ignoreErrors("volume_not_found")),
    })),
    ...images.map(({ template_id, config: { labels } }) => ({
      key: `image ${template_id}`,
      labels,
      remove: () =>
        removeImage(engine, template_id, { all_names: true }).catch(
          ignoreErrors("image_not_found"),
        ),
    })),
  ];
}
