/** Routes that describe containers and the cluster. */
import { hash } from "node:crypto";
import { ARCHITECTURES, type SandboxStats, labelFilter } from "../../../domain/index.ts";
import { isSameName } from "../../../formats/oci/reference.ts";
import { fetchFirstArchitecture } from "../../api/node-architectures.ts";
import { listAll } from "../../api/pages.ts";
import { measureContainers } from "../containers/container-sizes.ts";
import { toProcessTable } from "../containers/process-table.ts";
import { inspectContainer, toContainerState } from "../containers/container-views.ts";
import type { EngineEvent } from "../containers/engine-events.ts";
import { listContainers } from "./container-list.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, ignoreErrors } from "../protocol/errors.ts";
import { API_VERSION, Exchange } from "../protocol/exchange.ts";
import { compileFilters } from "../protocol/filters.ts";
import { listImages } from "../images/images.ts";

/** The version of docker that has `API_VERSION`. Some of docker's clients refuse a lower one. */
const ENGINE_VERSION = "25.0.0";

async function stats(
  { io, client, containers }: Engine,
  call: Exchange,
  text: string,
): Promise<void> {
  const { id, name, params, stored } = await containers.getAny(text);
  const { container: limits, pids_limit } = stored.guest ?? {};
  const measure = async () => await client.call("GET /v1/sandboxes/{id}/stats", { params });
  const first = await measure();
  const toCpu = ({ cpu_ms = 0, cpu_count, at }: SandboxStats) => ({
    cpu_usage: { total_usage: Math.round(cpu_ms * 1e6) },
    system_cpu_usage: Math.max(0, Date.parse(at) - Date.parse(first.at)) * 1e6 * cpu_count,
    online_cpus: cpu_count,
  });
  call.begin();
  let before = first;
  do {
    if (!call.flag("one-shot")) await io.clock.sleep(1_000, { signal: call.signal });
    const now = await measure();
    await call.line({
      id,
      name: `/${name}`,
      read: now.at,
      preread: before.at,
      cpu_stats: toCpu(now),
      precpu_stats: toCpu(before),
      memory_stats: {
        usage: now.container?.memory_bytes ?? now.memory_used_bytes,
        limit: limits?.memory_bytes ?? now.memory_total_bytes,
        // Clients subtract these bytes from the usage.
        stats: { inactive_file: now.container?.inactive_file_bytes },
      },
      networks: {
        eth0: { rx_bytes: now.network_received_bytes, tx_bytes: now.network_sent_bytes },
      },
      blkio_stats: {},
      pids_stats: { current: now.container?.pids, limit: pids_limit },
    });
    before = now;
  } while (!call.flag("one-shot") && (call.text("stream") === "" || call.flag("stream")));
}

const isAbout =
  (wanted: EngineEvent["type"]) =>
  ({ type, id, attributes }: EngineEvent, value: string): boolean =>
    type === wanted && (id.startsWith(value) || attributes["name"] === value);

/** A filter without a tag matches all tags of its repository. */
function isAboutImage({ type, id, attributes }: EngineEvent, value: string): boolean {
  const names = type === "image" ? [id, attributes["name"]] : [attributes["image"]];
  return names.some(
    (name) =>
      name !== undefined &&
      (isSameName(name, value) || [name, name.replace(/:[^/:]+$/, "")].includes(value)),
  );
}

async function followEvents({ io: { clock }, events }: Engine, call: Exchange): Promise<void> {
  const fits = compileFilters<EngineEvent>(call, {
    type: ({ type }, value) => value === type,
    event: ({ action }, value) => action === value || action.startsWith(`${value}:`),
    container: isAbout("container"),
    network: isAbout("network"),
    volume: isAbout("volume"),
    image: isAboutImage,
    scope: (_event, value) => value === "local",
    label: ({ attributes }, value) => labelFilter(value)(attributes),
  });
  const [since, until = Infinity] = [call.time("since"), call.time("until")];
  const send = (event: EngineEvent): void => {
    const { type, action, id, attributes, atMs } = event;
    if (atMs < (since ?? 0) || atMs > until || !fits(event)) return;
    void call.line({
      ...(type === "container" && { status: action, id, from: attributes["image"] }),
      ...(type === "image" && { status: action, id }),
      Type: type,
      Action: action,
      Actor: { ID: id, Attributes: attributes },
      scope: "local",
      time: Math.floor(atMs / 1_000),
      timeNano: atMs * 1e6,
    });
  };
  call.begin();
  if (since !== undefined || until !== Infinity) events.history.forEach(send);
  events.subscribe(call.signal, send);
  while (clock.now() < until)
    await clock.sleep(Math.min(until - clock.now(), 60_000), { signal: call.signal });
}

async function info({ io, client, containers, signatures: { origin } }: Engine) {
  // A project's token may not list the nodes.
  const nodes = (await listAll(client, "GET /v1/nodes").catch(ignoreErrors("forbidden"))) ?? [];
  const states = (await containers.list()).map((container) =>
    toContainerState(container, io.clock.now()),
  );
  return {
    // As for signatures, the machine and the socket identify a docker-api across its restarts.
    ID: hash("sha256", `${origin.host} ${origin.socket}`).replace(
      /^(.{8})(.{4})(.{4})(.{4})(.{12}).*/,
      "$1-$2-$3-$4-$5",
    ),
    Name: "templatecenter",
    ServerVersion: ENGINE_VERSION,
    Driver: "templatecenter",
    LoggingDriver: "json-file",
    OperatingSystem: "templatecenter",
    OSType: "linux",
    Architecture: ARCHITECTURES[await fetchFirstArchitecture(client)]?.uname,
    NCPU: nodes.reduce((sum, node) => sum + (node.cpu_count ?? 0), 0),
    MemTotal: nodes.reduce((sum, node) => sum + (node.memory_bytes ?? 0), 0),
    Containers: states.length,
    ContainersRunning: states.filter(({ Running, Paused }) => Running && !Paused).length,
    ContainersPaused: states.filter(({ Paused }) => Paused).length,
    ContainersStopped: states.filter(({ Running }) => !Running).length,
    Images: (await listImages(client)).length,
    IndexServerAddress: "https://index.docker.io/v1/",
    MemoryLimit: true,
    CpuCfsPeriod: true,
    CpuCfsQuota: true,
    PidsLimit: true,
    CgroupDriver: "cgroupfs",
    CgroupVersion: "2",
    // No profile of seccomp, AppArmor or SELinux applies inside a guest.
    SecurityOptions: [],
    SystemTime: new Date(io.clock.now()).toISOString(),
    Debug: false,
    ExperimentalBuild: false,
    Labels: [],
    Runtimes: {},
    Swarm: { LocalNodeState: "inactive" },
  };
}

async function describeVersion({ version, client }: Engine) {
  const Details = {
    ApiVersion: API_VERSION,
    MinAPIVersion: "1.24",
    GoVersion: `none (Node.js ${process.version})`,
    Os: "linux",
    Arch: await fetchFirstArchitecture(client),
  };
  return {
    Platform: { Name: `templatecenter ${version}` },
    Components: [
      { Name: "Engine", Version: ENGINE_VERSION, Details },
      { Name: "templatecenter", Version: version },
    ],
    Version: ENGINE_VERSION,
    ...Details,
  };
}

export const reportRoutes: EngineRoutes = {
  "HEAD /_ping": (_engine, call) => call.begin("text/plain", { "Content-Length": "0" }),
  "GET /_ping"(_engine, call) {
    call.begin("text/plain");
    return call.write("OK");
  },
  "GET /version": describeVersion,
  "GET /info": info,
  // Clients leave a swarm as a precaution, and ignore only this status.
  "POST /swarm/leave"() {
    throw new DockerError(503, "This node is not part of a swarm");
  },
  "GET /events": followEvents,
  "GET /containers/json": listContainers,
  async "GET /containers/*/json"({ io, client, containers }, call, name) {
    const container = await containers.getLastKnown(name);
    const [sizes] = call.flag("size") ? await measureContainers(client, [container]) : [];
    return { ...inspectContainer(container, io.clock.now()), ...sizes };
  },
  "GET /containers/*/stats": stats,
  async "GET /containers/*/top"({ io, client, containers, events }, call, name) {
    const container = await containers.getRunning(name);
    const { params, sandbox } = container;
    const { items } = await client.call("GET /v1/sandboxes/{id}/top", { params });
    events.publishContainer("top", container);
    const context = { nowMs: io.clock.now(), memoryBytes: (sandbox.memory_mib ?? 0) * 2 ** 20 };
    return toProcessTable(items, call.text("ps_args"), context);
  },
};
