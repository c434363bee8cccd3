/** `docker ps`. Filters apply to the list of sandboxes first, so that fewer configurations are read. */
import { isMainRunning, labelFilter, listNeededVolumes } from "../../../domain/index.ts";
import { listAll } from "../../api/pages.ts";
import { isBindVolume } from "../containers/bind-volumes.ts";
import { summarizeContainer, toContainerState, toMounts } from "../containers/container-views.ts";
import type { Container } from "../containers/containers.ts";
import type { Engine } from "../engine.ts";
import { DockerError } from "../protocol/errors.ts";
import {
  type FilterSource,
  type FilterTests,
  compileFilters,
  readFilters,
  readNamePatterns,
} from "../protocol/filters.ts";
import type { Exchange } from "../protocol/exchange.ts";
import { toDockerId } from "../protocol/ids.ts";
import { findImage } from "../images/images.ts";
import { findVolume } from "./volume-routes.ts";
import { measureContainers } from "../containers/container-sizes.ts";

type ListDeps = Pick<Engine, "io" | "client" | "containers">;

/** @throws DockerError if the labels are unknown, because compose would act as if it were gone */
function hasLabel({ name, labels, sandbox }: Container, value: string): boolean {
  // The inventory has all labels or none, and each container has the label of its owner.
  if (sandbox.unreachable === true && Object.keys(sandbox.labels).length === 0) {
    throw new DockerError(
      503,
      `the labels of container ${name} are unknown: its node ${sandbox.node_id} does not respond`,
    );
  }
  return labelFilter(value)(labels);
}

const hasMount = (container: Container, value: string): boolean =>
  toMounts(container).some(({ Name, Destination }) => Name === value || Destination === value);

/** Reads `PORT[-PORT][/PROTOCOL]`. The result tests a port such as `80/tcp`. @throws DockerError */
function parsePortFilter(value: string): (port: string) => boolean {
  const [, first, last = first, wanted = "tcp"] =
    /^(\d+)(?:-(\d+))?(?:\/(\w+))?$/.exec(value) ?? [];
  if (!(Number(first) <= Number(last) && Number(last) <= 65_535))
    throw new DockerError(400, `invalid port filter '${value}': expected PORT[-PORT][/PROTOCOL]`);
  return (port) => {
    const [number, protocol = "tcp"] = port.split("/");
    return protocol === wanted && Number(number) >= Number(first) && Number(number) <= Number(last);
  };
}

/** As in docker, only a running container has ports, and a match of either filter is enough. */
function compilePortFilters(call: FilterSource, nowMs: number) {
  const { publish = [], expose = [] } = readFilters(call);
  const [outer, inner] = [publish.map(parsePortFilter), expose.map(parsePortFilter)];
  return (container: Container): boolean => {
    const { Ports } = summarizeContainer(container, nowMs);
    const published = Ports.map(({ PublicPort, Type }) => `${PublicPort}/${Type}`);
    const exposed = isMainRunning(container.sandbox)
      ? Object.keys(container.config.ExposedPorts ?? {})
      : [];
    return outer.some((fits) => published.some(fits)) || inner.some((fits) => exposed.some(fits));
  };
}

/** Makes the tests that need no configuration. They keep each container that may fit. */
async function prepareTests({ client, containers }: ListDeps, call: FilterSource, nowMs: number) {
  const { ancestor = [], network = [], volume = [], before = [], since = [] } = readFilters(call);
  const patterns = readNamePatterns(call);
  const creations = new Map<string, string>();
  for (const text of [...before, ...since])
    creations.set(text, (await containers.getLastKnown(text)).sandbox.created_at);
  const imageIds = new Map<string, string | undefined>();
  for (const text of ancestor) imageIds.set(text, (await findImage(client, text))?.template_id);
  const networks = network.length > 0 ? await listAll(client, "GET /v1/networks") : [];
  const mayBeBinds = new Set(volume.filter((value) => value.startsWith("/")));
  for (const name of volume.filter((value) => /^\w/.test(value))) {
    const found = await findVolume(client, name);
    if (found !== undefined && isBindVolume(found)) mayBeBinds.add(name);
  }
  const state = (container: Container) => toContainerState(container, nowMs);
  return {
    id: ({ id }, value) => id.startsWith(value),
    name: ({ name }, value) => patterns.testContainer(value, name),
    label: hasLabel,
    before: ({ sandbox }, value) => sandbox.created_at < (creations.get(value) ?? ""),
    since: ({ sandbox }, value) => sandbox.created_at > (creations.get(value) ?? ""),
    publish: () => true,
    expose: () => true,
    status: (container, value) => state(container).Status === value,
    exited: (container, value) =>
      state(container).Status === "exited" && state(container).ExitCode === Number(value),
    health: (container, value) => (state(container).Health?.Status ?? "none") === value,
    ancestor: ({ sandbox: { template_id, variant_of: imageId = template_id } }, value) =>
      imageIds.get(value) === imageId ||
      toDockerId(imageId).startsWith(value.replace("sha256:", "")),
    volume: (container, value) =>
      mayBeBinds.has(value) ||
      hasMount(container, value) ||
      listNeededVolumes(container.sandbox).some(({ name }) => name === value),
    network: ({ sandbox }, value) =>
      networks.some(
        ({ name, network_id, members }) =>
          (name === value || toDockerId(network_id).startsWith(value)) &&
          members.some(({ sandbox_id }) => sandbox_id === sandbox.sandbox_id),
      ),
  } satisfies FilterTests<Container>;
}

export async function listContainers(deps: ListDeps, call: Pick<Exchange, "text" | "flag">) {
  const nowMs = deps.io.clock.now();
  const tests = await prepareTests(deps, call, nowMs);
  const mayFit = compileFilters<Container>(call, tests);
  const hasPort = compilePortFilters(call, nowMs);
  const fits = compileFilters<Container>(call, {
    ...tests,
    volume: hasMount,
    publish: hasPort,
    expose: hasPort,
  });
  const limit = Math.max(0, Number(call.text("limit"))) || undefined;
  const showsAll = call.flag("all") || limit !== undefined || "status" in readFilters(call);
  const candidates = await deps.containers.list(
    (container) => (showsAll || toContainerState(container, nowMs).Running) && mayFit(container),
  );
  const listed = candidates.filter(fits).slice(0, limit);
  const sizes = call.flag("size") ? await measureContainers(deps.client, listed) : [];
  return listed.map((container, at) =>
    Object.assign(summarizeContainer(container, nowMs), sizes[at]),
  );
}
