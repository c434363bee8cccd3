/** Routes that start, stop and remove containers, and wait for them. */
import {
  ATTACHMENT,
  type SandboxInfo,
  type StopSandboxRequest,
  errorText,
  findMainEnd,
  isAppError,
  isMainRunning,
  toExitCode,
} from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import { readJsonLines } from "../../api/json-lines.ts";
import { signalNumber } from "../../sandboxes/signal-number.ts";
import { type Attachment, relayProcess, sendOutput } from "../containers/attachments.ts";
import { unsupported } from "../options/container-config.ts";
import { toContainerState } from "../containers/container-views.ts";
import { type Container, toContainer } from "../containers/containers.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, describeStartError, ignoreErrors } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { toGrace } from "../options/sandbox-request.ts";
import { startMainProcess } from "../../sandboxes/processes/remote-process.ts";

const SIGKILL = 9;
const SIGTERM = 15;
const WAIT_PAUSE_MS = 500;
/** A container that moves may not be found for a while. */
const MOVE_MS = 30_000;

/** @throws DockerError if the container would lack a port or a bind */
function assertStartable({ containers, signatures }: Engine, container: Container): void {
  containers.assertAllowed(container);
  signatures.assertServable(container);
}

/** Another client has started, paused or deleted the container. */
const isOvertaken = (error: unknown): boolean =>
  isAppError(error, "wrong_status") || isAppError(error, "sandbox_not_found");

function takeAttachments({ waiting }: Engine, { id }: Container): Attachment[] {
  const attachments = [...(waiting.get(id) ?? [])];
  waiting.delete(id);
  return attachments;
}

const endAll = (attachments: Attachment[]) => attachments.forEach(({ call }) => call.end());

/** Resolves when the command runs. @returns the started container, unless it is gone */
async function startMain(engine: Engine, container: Container): Promise<Container | undefined> {
  const { client, io } = engine;
  // The clients keep waiting if the start fails.
  let attachments: Attachment[] | undefined;
  const getAttachments = () => (attachments ??= takeAttachments(engine, container));
  const process = await startMainProcess({ client, clock: io.clock }, container.params.id, {
    onOutput: (source, bytes) => sendOutput(getAttachments(), source, bytes),
  });
  if (getAttachments().length === 0) void process.disconnect();
  else void relayProcess(process, getAttachments()).then(() => endAll(getAttachments()));
  const { config } = process;
  return config?.sandbox && toContainer(config.sandbox, config);
}

async function start(engine: Engine, container: Container): Promise<void> {
  const { containers, folders, ports, watch } = engine;
  const { sandbox, config, stored } = container;
  try {
    assertStartable(engine, container);
  } catch (error) {
    endAll(takeAttachments(engine, container));
    throw error;
  }
  await watch.changeTo(container, async () => {
    try {
      await ports.open(container);
      // `main` boots a guest itself, but binds would connect late.
      if (sandbox.status === "STOPPED" && container.binds.length > 0)
        await containers
          .post(container, "start", { idle: true })
          .catch(ignoreErrors("wrong_status"));
      folders.open(container);
      return await startMain(engine, container);
    } catch (error) {
      // The attached clients follow the other client's change.
      if (isOvertaken(error)) throw error;
      endAll(takeAttachments(engine, container));
      if (config.HostConfig.AutoRemove) await containers.delete(sandbox, { volumes: true });
      if (!isAppError(error) || !error.code.startsWith("command_")) throw error;
      throw new DockerError(
        400,
        describeStartError(error.code, error.message, stored.main?.command[0]).text,
      );
    }
  });
}

/**
 * Starts a new container that needs nothing of this machine, without reading it first. Its node
 * refuses if the container has changed meanwhile.
 * @returns false if the container must be read
 */
async function startUnread(engine: Engine, name: string): Promise<boolean> {
  const container = engine.watch.findLastSeen(name);
  if (container === undefined) return false;
  const { sandbox, ports, binds, shares } = container;
  const isNew = sandbox.status === "RUNNING" && sandbox.main?.pending === true;
  if (!isNew || ports.length + binds.length + shares.length > 0) return false;
  try {
    await start(engine, container);
    return true;
  } catch (error) {
    if (isOvertaken(error)) return false;
    throw error;
  }
}

/** Precedes the request, so that the event comes before that of the container's end. */
function publishKill(events: Engine["events"], container: Container, signal: number): void {
  if (isMainRunning(container.sandbox))
    events.publishContainer("kill", container, { signal: String(signal) });
}

async function stop(
  { containers, events, watch }: Engine,
  container: Container,
  request: StopSandboxRequest,
): Promise<void> {
  if (container.sandbox.status === "PAUSED") await containers.post(container, "resume", {});
  publishKill(events, container, request.signal ?? container.stored.main?.stop_signal ?? SIGTERM);
  await containers.post(container, "stop", request).catch(ignoreErrors("sandbox_not_found"));
  await watch.refresh(container.sandbox.sandbox_id);
}

const readStop = (call: Exchange): StopSandboxRequest => ({
  grace_s: call.text("t") === "" ? undefined : toGrace(Number(call.text("t"))),
  signal: call.text("signal") === "" ? undefined : signalNumber(call.text("signal")),
});

/**
 * Reads a container's state and begins the wait for it in one request.
 * @returns undefined if only a lookup can tell more, as when the container is gone
 */
async function beginWait(client: Client, call: Exchange, seen: Container, deleted: boolean) {
  try {
    const lines = readJsonLines<SandboxInfo>(
      await client.stream("GET /v1/sandboxes/{id}/wait", {
        params: seen.params,
        query: { after: "now", deleted, follow: true },
        signal: call.signal,
      }),
    );
    const first = await lines.next();
    if (first.done !== true && first.value.status !== "DELETED")
      return { container: { ...seen, sandbox: first.value }, lines };
    await lines.return(undefined);
  } catch (error) {
    if (call.signal.aborted) throw error;
  }
  return undefined;
}

async function wait(
  { io, client, containers, watch }: Engine,
  call: Exchange,
  name: string,
): Promise<void> {
  const condition = call.text("condition") || "not-running";
  if (!["not-running", "next-exit", "removed"].includes(condition))
    throw new DockerError(400, `invalid condition: "${condition}"`);
  const deleted = condition === "removed";
  const seen = watch.findLastSeen(name);
  const begun = seen && (await beginWait(client, call, seen, deleted));
  const container = begun?.container ?? (await containers.getAny(name));
  let { sandbox } = container;
  const findEndTime = () => findMainEnd(sandbox)?.at ?? "none";
  const query = { after: findEndTime(), deleted };
  const isOver = () =>
    sandbox.status === "DELETED" ||
    (!query.deleted && findEndTime() !== query.after) ||
    (condition === "not-running" && !isMainRunning(sandbox));
  call.begin();
  try {
    if (begun !== undefined && !isOver()) for await (sandbox of begun.lines);
  } catch {
    // The requests below continue the wait.
  }
  // A wait outlasts a move, a restart of a daemon, and any outage that an attachment outlasts.
  for (let failingSince: number | undefined; !isOver();) {
    try {
      sandbox = await client.call("GET /v1/sandboxes/{id}/wait", {
        params: container.params,
        query,
        signal: call.signal,
      });
      failingSince = undefined;
    } catch (error) {
      failingSince ??= io.clock.monotonic();
      const isGone = isAppError(error, "sandbox_not_found");
      if (io.clock.monotonic() - failingSince > (isGone ? MOVE_MS : ATTACHMENT.reconnectMs))
        return call.line({ StatusCode: -1, Error: { Message: errorText(error) } });
      await io.clock.sleep(WAIT_PAUSE_MS, { signal: call.signal });
    }
  }
  await watch.noteEnd(sandbox);
  const end = findMainEnd(sandbox);
  await call.line({
    StatusCode: end
      ? toExitCode(end)
      : toContainerState({ ...container, sandbox }, io.clock.now()).ExitCode,
    Error: null,
  });
}

const COMPOSE_LABEL = "com.docker.compose.project";

export const lifecycleRoutes: EngineRoutes = {
  "POST /containers/*/wait": wait,
  async "POST /containers/*/start"(engine, call, name) {
    if (await startUnread(engine, name)) return;
    const container = await engine.containers.get(name);
    if (container.sandbox.status === "PAUSED")
      throw new DockerError(409, "cannot start a paused container, try unpause instead");
    return isMainRunning(container.sandbox) ? call.send(304) : start(engine, container);
  },
  async "POST /containers/*/stop"(engine, call, name) {
    const container = await engine.containers.getLastKnown(name);
    // Compose removes a container only after a successful stop.
    if (container.sandbox.unreachable === true && COMPOSE_LABEL in container.labels)
      return call.send(304);
    if (!toContainerState(container, engine.io.clock.now()).Running) return call.send(304);
    await stop(engine, container, readStop(call)).catch((error: unknown) => {
      if (!isAppError(error, "peer_unreachable")) throw error;
      const advice = `to delete the container without its node: docker rm -f ${container.name}`;
      throw new DockerError(503, `${error.message}; ${advice}`);
    });
    engine.events.publishContainer("stop", container);
  },
  async "POST /containers/*/restart"(engine, call, name) {
    const container = await engine.containers.get(name);
    assertStartable(engine, container);
    if (isMainRunning(container.sandbox)) {
      await stop(engine, container, { ...readStop(call), keep: true });
      engine.events.publishContainer("stop", container);
    }
    await start(engine, await engine.containers.get(container.id));
    engine.events.publishContainer("restart", container);
  },
  async "POST /containers/*/kill"(engine, call, name) {
    const { signal = SIGKILL } = readStop(call);
    const container = await engine.containers.getAny(name);
    if (!toContainerState(container, engine.io.clock.now()).Running)
      throw new DockerError(
        409,
        `cannot kill container: ${name}: container ${container.id} is not running`,
      );
    if (signal === SIGKILL) return stop(engine, container, { signal });
    publishKill(engine.events, container, signal);
    await engine.containers.post(container, "signal", { signal });
  },
  async "POST /containers/*/pause"({ containers, watch }, _call, name) {
    const container = await containers.getRunning(name);
    await watch.change(container, () => containers.post(container, "pause", {}));
  },
  async "POST /containers/*/unpause"({ containers, watch }, _call, name) {
    const container = await containers.get(name);
    if (container.sandbox.status !== "PAUSED")
      throw new DockerError(409, `Container ${container.id} is not paused`);
    await watch.change(container, () => containers.post(container, "resume", {}));
  },
  async "DELETE /containers/*"({ io, containers, events, watch }, call, name) {
    if (call.flag("link")) throw unsupported("a link");
    const container = await containers.getLastKnown(name);
    const { Running, Status } = toContainerState(container, io.clock.now());
    if ((Running || container.sandbox.unreachable === true) && !call.flag("force"))
      throw new DockerError(
        409,
        `cannot remove container "/${container.name}": container is ${Status}: stop the container before removing or force remove`,
      );
    publishKill(events, container, SIGKILL);
    const volumes = call.flag("v") || container.config.HostConfig.AutoRemove === true;
    await watch.change(container, () => containers.delete(container.sandbox, { volumes }));
  },
};
