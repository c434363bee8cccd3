/** Routes that remove what is unused. Sandboxes and volumes that docker has not created stay. */
import { ANONYMOUS_LABEL, labelFilter } from "../../../domain/index.ts";
import { prune } from "../../api/prune.ts";
import { pruneCachedSteps } from "../images/build-cache.ts";
import { toContainerState } from "../containers/container-views.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, ignoreErrors } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { compileFilters, isTrue, readFilters } from "../protocol/filters.ts";
import { getIdentity, listImages, publishRemoval, shortName } from "../images/images.ts";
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
      const container = await containers.find(id);
      if (
        container === undefined ||
        toContainerState(container, io.clock.now()).Running ||
        !fits(container.sandbox)
      )
        continue;
      const { disk_host_bytes = 0 } = await client.call("GET /v1/sandboxes/{id}/stats", {
        params: container.params,
      });
      await watch.change(container, () => containers.delete(container.sandbox, { volumes: false }));
      result.ContainersDeleted.push(id);
      result.SpaceReclaimed += disk_host_bytes;
    }
    engine.events.publishPrune("container", result.SpaceReclaimed);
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
    const unused = (await listImages(client)).filter(
      ({ template_id, names, created_at, config }) =>
        !used.has(template_id) &&
        !(keepsNamed && names.length > 0) &&
        fits({ created_at, labels: config.labels }),
    );
    const dockerIds = new Map(unused.map((image) => [image.template_id, getIdentity(image).id]));
    const { images, freed_bytes } = await prune(client, { images: [...dockerIds.keys()] });
    const ImagesDeleted = images.flatMap(({ untagged, deleted }) => [
      ...untagged.map((name) => ({ Untagged: shortName(name) })),
      ...(deleted === undefined ? [] : [{ Deleted: dockerIds.get(deleted) }]),
    ]);
    for (const removed of images) {
      const image = unused.find(
        ({ template_id, names }) =>
          template_id === removed.deleted || names.includes(removed.untagged[0] ?? ""),
      );
      if (image !== undefined) publishRemoval(engine, image, removed);
    }
    engine.events.publishPrune("image", freed_bytes);
    return { ImagesDeleted, SpaceReclaimed: freed_bytes };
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
    engine.events.publishPrune("volume");
    // Volumes share their layers, which a collector removes later.
    return { VolumesDeleted, SpaceReclaimed: 0 };
  },
  async "POST /build/prune"({ client, io }, call) {
    const { until = [], "unused-for": unusedFor = [], ...others } = readFilters(call);
    const now = io.clock.now();
    const ages = [...until, ...unusedFor].map((text) => (now - parseUntil(text, now)) / 1_000);
    const filters = Object.entries(others).flatMap(([name, values]) =>
      values.map((value) => [name, value] as const),
    );
    const readBytes = (name: string): number => {
      if (/^\d*$/.test(call.text(name))) return Number(call.text(name));
      throw new DockerError(400, `${name} must be a number of bytes`);
    };
    const { build_cache, freed_bytes } = await pruneCachedSteps(client, filters, {
      unused_s: Math.max(0, ...ages),
      keep_bytes: Math.max(...["keep-storage", "reserved-space", "max-used-space"].map(readBytes)),
      minFreeBytes: readBytes("min-free-space"),
    });
    return { CachesDeleted: build_cache.map(({ id }) => id), SpaceReclaimed: freed_bytes };
  },
};
