/**
 * Takes over the requests for testcontainers' reaper. Its image would need the socket inside a
 * guest, and with the socket every folder of this machine.
 */
import { once } from "node:events";
import { z } from "zod";
import { labelFilter } from "../../../domain/index.ts";
import { fetchFirstArchitecture } from "../../api/node-architectures.ts";
import { containerConfigSchema, unsupported } from "../options/container-config.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError } from "../protocol/errors.ts";
import { type Exchange, RAW_STREAM } from "../protocol/exchange.ts";
import { compileFilters, readFilters, readNamePatterns } from "../protocol/filters.ts";
import { REAPER_IMAGE_ID, ReaperContainer } from "./reaper-container.ts";

const IMAGE = /(^|\/)testcontainers(official)?\/ryuk([:@][^/]*)?$/;
/** After this code, clients check the port only from outside, as for Ryuk's image without a shell. */
const CANNOT_EXECUTE = 126;

async function awaitEnd({ reaper }: ReaperContainer, { signal }: Exchange): Promise<void> {
  if (!reaper.ended.aborted) await once(reaper.ended, "abort", { signal });
}

/** An `exec` has the id of its reaper. */
const OWN_ROUTES: Record<string, (container: ReaperContainer, call: Exchange) => unknown> = {
  "GET /containers/*/json": (container) => container.inspect(),
  "POST /containers/*/start": (container, call) =>
    container.isRunning ? call.send(304) : container.start(),
  "POST /containers/*/stop": ({ reaper }) => reaper.stop(),
  "POST /containers/*/kill"({ reaper }, call) {
    // Java's client sends SIGTERM just before it disconnects, which begins the cleanup.
    if (/^(|9|(SIG)?KILL)$/i.test(call.text("signal"))) reaper.kill();
  },
  "DELETE /containers/*"({ name, isRunning, reaper }, call) {
    if (isRunning && !call.flag("force"))
      throw new DockerError(409, `cannot remove container "/${name}": container is running`);
    reaper.kill();
  },
  async "POST /containers/*/wait"(container, call) {
    call.begin();
    await awaitEnd(container, call);
    await call.line({ StatusCode: 0, Error: null });
  },
  async "GET /containers/*/logs"(container, call) {
    call.begin(RAW_STREAM);
    if (!container.isRunning) return;
    if (call.flag("stdout")) await call.output("stdout", Buffer.from(container.log), false);
    if (call.flag("follow")) await awaitEnd(container, call);
  },
  "POST /containers/*/exec": ({ id }, call) => call.send(201, { Id: id }),
  async "POST /exec/*/start"(_container, call) {
    await call.json(z.unknown());
    call.begin(RAW_STREAM);
    await call.output("stderr", Buffer.from("the reaper runs no commands\n"), false);
  },
  "GET /exec/*/json": ({ id }) => ({
    ID: id,
    ContainerID: id,
    Running: false,
    ExitCode: CANNOT_EXECUTE,
  }),
};

function listReapers(all: Iterable<ReaperContainer>, call: Exchange) {
  const names = Object.keys(readFilters(call));
  const patterns = readNamePatterns(call);
  const fits = compileFilters<ReaperContainer>(call, {
    ...Object.fromEntries(names.map((name) => [name, () => false])),
    id: ({ id }, value) => id.startsWith(value),
    name: ({ name }, value) => patterns.testContainer(value, name),
    label: ({ labels }, value) => labelFilter(value)(labels),
    status: ({ status }, value) => status === value,
  });
  const showsAll = call.flag("all") || names.includes("status");
  return [...all]
    .filter((container) => (showsAll || container.isRunning) && fits(container))
    .map((container) => container.summarize());
}

async function describeImage({ client }: Engine, name: string) {
  return {
    Id: REAPER_IMAGE_ID,
    RepoTags: IMAGE.test(name) ? [name] : [],
    RepoDigests: [],
    Comment: "built into docker-api",
    Created: new Date(0).toISOString(),
    Architecture: await fetchFirstArchitecture(client),
    Os: "linux",
    Size: 0,
    Config: { ExposedPorts: { "8080/tcp": {} } },
    RootFS: { Type: "layers", Layers: [] },
  };
}

/** `next` passes a request on to the ordinary route. */
type Interceptor = (engine: Engine, call: Exchange, name: string, next: () => unknown) => unknown;

export function withReapers(routes: EngineRoutes): EngineRoutes {
  const all = new Set<ReaperContainer>();
  const find = (text: string) =>
    [...all].find(
      ({ id, name }) =>
        name === text.replace(/^\//, "") || (text.length >= 12 && id.startsWith(text)),
    );
  const interceptors: Record<string, Interceptor> = {
    "GET /images/*/json": (engine, _call, name, next) =>
      IMAGE.test(name) || [name, `sha256:${name}`].includes(REAPER_IMAGE_ID)
        ? describeImage(engine, name)
        : next(),
    "POST /images/create"(_engine, call, _name, next) {
      if (!IMAGE.test(call.text("fromImage"))) return next();
      call.begin();
      return call.line({ status: `Status: Image is up to date for ${call.text("fromImage")}` });
    },
    async "POST /containers/create"(engine, call, _name, next) {
      const config = await call.json(containerConfigSchema);
      const name = call.text("name").replace(/^\//, "");
      const isReaper = IMAGE.test(config.Image);
      const other =
        (isReaper && name !== "" ? await engine.containers.find(name) : undefined) ?? find(name);
      if (other !== undefined)
        throw new DockerError(
          409,
          `Conflict. The container name "/${name}" is already in use by container "${other.id}".`,
        );
      if (!isReaper) return next();
      const container = new ReaperContainer(engine, name, config);
      all.add(container);
      container.reaper.ended.addEventListener("abort", () => all.delete(container));
      return call.send(201, { Id: container.id, Warnings: [] });
    },
    async "GET /containers/json"(_engine, call, _name, next) {
      const others = (await next()) as { Created: number }[];
      return [...others, ...listReapers(all, call)]
        .sort((a, b) => b.Created - a.Created)
        .slice(0, Math.max(0, Number(call.text("limit"))) || undefined);
    },
  };
  const toHandler =
    (key: string, handle: EngineRoutes[string]): EngineRoutes[string] =>
    (engine, call, name) => {
      const next = () => handle(engine, call, name);
      const [intercept, own] = [interceptors[key], OWN_ROUTES[key]];
      if (intercept !== undefined) return intercept(engine, call, name, next);
      const container = / \/(containers|exec)\/\*/.test(key) ? find(name) : undefined;
      if (container === undefined) return next();
      if (own === undefined)
        throw unsupported(`${key.replace(/.*\//, "")} of testcontainers' reaper`);
      return own(container, call);
    };
  return Object.fromEntries(
    Object.entries(routes).map(([key, handle]) => [key, toHandler(key, handle)]),
  );
}
