/** Serves docker's Engine API on a Unix socket. Hono can't hand a connection over to its route. */
import { once } from "node:events";
import { lstat, rm } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import { connect } from "node:net";
import { AppError, INPUT_LIMITS, tooLargeText } from "../../domain/index.ts";
import { archiveRoutes } from "./routes/archive-routes.ts";
import { buildRoutes } from "./routes/build-routes.ts";
import { createBuildKitRoutes } from "./buildkit/routes.ts";
import { commitRoutes } from "./routes/commit-routes.ts";
import { configRoutes } from "./routes/config-routes.ts";
import { unsupported } from "./options/container-config.ts";
import { ContainerWatch } from "./containers/container-watch.ts";
import { Containers } from "./containers/containers.ts";
import { reportDiskUsage } from "./routes/disk-usage.ts";
import type { Engine } from "./engine.ts";
import { DockerError, toDockerError } from "./protocol/errors.ts";
import { EngineEvents } from "./containers/engine-events.ts";
import { Exchange } from "./protocol/exchange.ts";
import { createExecRoutes } from "./routes/exec-routes.ts";
import { exportRoutes } from "./routes/export-routes.ts";
import { imageRoutes } from "./routes/image-routes.ts";
import { lifecycleRoutes } from "./routes/lifecycle-routes.ts";
import { dockerNetworkRoutes } from "./routes/network-routes.ts";
import { outputRoutes } from "./routes/output-routes.ts";
import { pruneRoutes } from "./routes/prune-routes.ts";
import { PublishedPorts } from "./containers/published-ports.ts";
import { withReapers } from "./reaper/routes.ts";
import { reportRoutes } from "./routes/report-routes.ts";
import { ServedFolders } from "./containers/served-folders.ts";
import { Signatures } from "./containers/signatures.ts";
import { volumeRoutes } from "./routes/volume-routes.ts";
import { explainHeaderLimit } from "../../system/header-limit.ts";

function createRouter(engine: Engine): (call: Exchange) => Promise<void> {
  const table = {
    ...reportRoutes,
    ...lifecycleRoutes,
    ...outputRoutes,
    ...createExecRoutes(),
    ...archiveRoutes,
    ...imageRoutes,
    ...buildRoutes,
    ...createBuildKitRoutes(),
    ...volumeRoutes,
    ...dockerNetworkRoutes,
    ...commitRoutes,
    ...exportRoutes,
    ...pruneRoutes,
    ...configRoutes,
    "GET /system/df": reportDiskUsage,
  };
  const routes = Object.entries(withReapers(table)).map(([key, handle]) => ({
    start: key.split("*")[0] ?? "",
    pattern: new RegExp(`^${key.replace("*", "(.+)")}$`),
    handle,
  }));
  return async (call) => {
    const line = `${call.request.method} ${call.url.pathname}`;
    try {
      const found = routes.find(
        ({ start, pattern }) => line.startsWith(start) && pattern.test(line),
      );
      if (found === undefined) throw new DockerError(501, unsupported(line).message);
      const result = (await found.handle(
        engine,
        call,
        decodeURIComponent(found.pattern.exec(line)?.[1] ?? ""),
      )) as object | undefined;
      if (!call.hasResponded) call.send(result === undefined ? 204 : 200, result);
    } catch (error) {
      const { status, message } = toDockerError(error);
      if (call.hasResponded) {
        if (!call.signal.aborted) engine.io.err(`warning: ${line}: ${message}\n`);
        return call.cutOff();
      }
      call.send(status, { message });
    }
    call.end();
  };
}

/** Replaces only a socket on which nobody listens. @throws AppError config_invalid */
async function listen(server: Server, path: string): Promise<void> {
  if ((await lstat(path).catch(() => undefined))?.isSocket() === true) {
    const probe = connect(path);
    await once(probe, "connect").catch((error: unknown) =>
      (error as NodeJS.ErrnoException).code === "ECONNREFUSED" ? rm(path) : undefined,
    );
    probe.destroy();
  }
  // A later chmod would leave a moment in which other users can connect.
  const mask = process.umask(0o177);
  server.listen(path);
  process.umask(mask);
  await once(server, "listening").catch((cause: unknown) => {
    throw new AppError("config_invalid", `cannot listen on ${path}`, { cause });
  });
}

/**
 * Resolves when a signal ends the service. Containers keep running.
 * @param gone ends the service too, when its daemon's data is gone
 */
export async function serveEngine(
  deps: Pick<Engine, "io" | "client" | "version" | "size" | "policy">,
  path: string,
  onReady: () => void,
  gone: AbortSignal,
): Promise<void> {
  const { io, client } = deps;
  const { project } = await client.call("GET /v1/caller");
  const signatures = new Signatures(io, path);
  const containers = new Containers(client, project, signatures, deps.policy);
  const ports = new PublishedPorts(io, client, signatures, containers);
  const folders = new ServedFolders({ io, client, signatures });
  const events = new EngineEvents(io.clock);
  const watch = new ContainerWatch({ io, events, folders, client, containers, ports, signatures });
  const handle = createRouter({
    ...deps,
    folders,
    project,
    containers,
    signatures,
    ports,
    events,
    watch,
    waiting: new Map(),
  });
  const maxHeaderSize = INPUT_LIMITS.dockerHeaderBytes;
  const server = createServer(
    { requestTimeout: 0, keepAliveTimeout: 0, maxHeaderSize },
    (request, response) => void handle(new Exchange(request, response)),
  );
  const message = tooLargeText("the request's URL with its headers", maxHeaderSize);
  explainHeaderLimit(server, JSON.stringify({ message }));
  server.on("upgrade", (request, socket, head) => {
    if (head.length > 0) socket.unshift(head);
    void handle(new Exchange(request, socket));
  });
  await listen(server, path);
  try {
    await watch.start();
    const ended = new Promise((resolve) => io.catchSignals?.(resolve));
    onReady();
    if (!gone.aborted) await Promise.race([ended, once(gone, "abort")]);
    if (gone.aborted) await folders.closeAll(gone.reason);
  } finally {
    server.close();
  }
}
