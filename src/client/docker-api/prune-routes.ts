/** Routes that remove what is unused. Sandboxes and volumes that docker has not created stay. */
import { ANONYMOUS_LABEL, labelFilter } from "../../domain/index.ts";
import { toContainerState } from "./container-views.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { DockerError, ignoreErrors } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import { compileFilters, isTrue, readFilters } from "./filters.ts";
import { listImages, measureImages, removeImage } from "./images.ts";
import { listVolumes, removeVolume } from "./volume-routes.ts";

interface Prunable {
  readonly labels?: Readonly<Record<string, string>>;
  readonly created_at: string;
}

/** Reads a Unix time, a date, or a duration before now such as 1h30m. */
function parseUntil(text: string, nowMs: number): number {
  if (/^[\d.]+$/.test(text)) return Number(text) * 1_000;
  const [whole, hours = 0, minutes = 0, seconds = 0] =
    /^(?:([\d.]+)h)?(?:([\d.]+)m)?(?:([\d.]+)s)?$/.exec(text) ?? [];
  if (whole) return nowMs - ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1_000;
  if (/^\d{4}-/.test(text) && !Number.isNaN(Date.parse(text))) return Date.parse(text);
  throw new DockerError(400, `invalid filter 'until=${text}'`);
}

/** @param own names of further filters, which the caller applies */
export const compilePrune = ({ io }: Engine, call: Exchange, ...own: string[]) =>
  compileFilters<Prunable>(call, {
    label: ({ labels }, value) => labelFilter(value)(labels),
    "label!": ({ labels }, value) => !labelFilter(value)(labels),
    until: ({ created_at }, value) => Date.parse(created_at) < parseUntil(value, io.clock.now()),
    ...Object.fromEntries(own.map((name) => [name, () => true])),
  });

export const pruneRoutes: EngineRoutes = {
  async "POST /containers/prune"(engine, call) {
    const { io, client, containers, watch } = engine;
    const fits = compilePrune(engine, call);
    const result = { ContainersDeleted: [] as string[], SpaceReclaimed: 0 };
    for (const { id } of await containers.list(({ sandbox }) => !sandbox.unreachable)) {
      // The earlier deletions have taken time, in which it may have been started.
      const one = await containers.find(id);
      if (one === undefined || toContainerState(one, io.clock.now()).Running || !fits(one.sandbox))
        continue;
      const { disk_host_bytes = 0 } = await client.call("GET /v1/sandboxes/{id}/stats", {
        params: one.params,
      });
      await watch.change(one, () => containers.delete(one.sandbox, { volumes: false }));
      result.ContainersDeleted.push(id);
      result.SpaceReclaimed += disk_host_bytes;
    }
    return result;
  },
  async "POST /images/prune"(engine, call) {
    const { client, containers } = engine;
    const fits = compilePrune(engine, call, "dangling");
    const keepsNamed = (readFilters(call)["dangling"] ?? []).every(isTrue);
    const used = new Set(
      (await containers.listAllSandboxes()).map(
        ({ template_id, variant_of }) => variant_of ?? template_id,
      ),
    );
    const images = await listImages(client);
    const ImagesDeleted: object[] = [];
    const deleted = new Set<string>();
    for (const { template_id, names, created_at, config } of images) {
      if (
        used.has(template_id) ||
        (keepsNamed && names.length > 0) ||
        !fits({ created_at, labels: config.labels })
      )
        continue;
      const removed =
        (await removeImage(client, template_id, { all_names: true }).catch(
          ignoreErrors("image_not_found", "template_protected", "template_in_use"),
        )) ?? [];
      ImagesDeleted.push(...removed);
      if (removed.some((one) => "Deleted" in one)) deleted.add(template_id);
    }
    const kept = images.filter(({ template_id }) => !deleted.has(template_id));
    const freed = measureImages(images).totalBytes - measureImages(kept).totalBytes;
    return { ImagesDeleted, SpaceReclaimed: Math.max(0, freed) };
  },
  async "POST /volumes/prune"(engine, call) {
    const fits = compilePrune(engine, call, "all");
    const takesNamed = readFilters(call)["all"]?.some(isTrue) === true;
    const VolumesDeleted: string[] = [];
    for (const volume of await listVolumes(engine)) {
      const isAnonymous = ANONYMOUS_LABEL in (volume.labels ?? {});
      if (!volume.isUnused || !(takesNamed || isAnonymous) || !fits(volume)) continue;
      // The daemon checks again, because the use may have changed since the list.
      await removeVolume(engine, volume.name).then(
        () => VolumesDeleted.push(volume.name),
        ignoreErrors("volume_in_use", "volume_not_found", "peer_unreachable"),
      );
    }
    // Volumes share their layers, which a collector removes later.
    return { VolumesDeleted, SpaceReclaimed: 0 };
  },
  /** This is about BuildKit's cache. The nodes bound the cache of build steps by themselves. */
  "POST /build/prune": () => ({ CachesDeleted: [], SpaceReclaimed: 0 }),
};
