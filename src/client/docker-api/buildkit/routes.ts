/**
 * The part of BuildKit's API that `docker buildx build` needs. buildx sends no build graph: it
 * names the Dockerfile frontend and its options, and offers the files through a session.
 */
import { createHash } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { Duplex } from "node:stream";
import { fetchFirstArchitecture } from "../../api/node-architectures.ts";
import { HOST_GATEWAY } from "../../sandboxes/docker-values.ts";
import { unsupported } from "../options/container-config.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, toDockerError } from "../protocol/errors.ts";
import { toImageId } from "../protocol/ids.ts";
import { withScratchFolder } from "../scratch-folder.ts";
import { pruneCache, reportCache } from "./cache-calls.ts";
import { exportFolder } from "./folder-export.ts";
import { type GrpcCall, GrpcClient, type GrpcHandler, serveGrpc } from "./grpc.ts";
import { toLinkableResult } from "./linked-builds.ts";
import { readOutput } from "./output.ts";
import { type Message, toMapEntries, toTimestamp } from "./protobuf.ts";
import { solveDockerfile } from "./solve.ts";

const CONTROL = "/moby.buildkit.v1.Control";
const GATEWAY = "/moby.buildkit.v1.frontend.LLBBridge";
const SESSION_HEADER = "x-docker-expose-session-uuid";
const CAPABILITIES = ["solve.base", "return", "reference.output", "gateway.evaluate"];
const WORKER_LABELS = { "org.mobyproject.buildkit.worker.moby.host-gateway-ip": HOST_GATEWAY };

/** The calls of one build, and its sessions, arrive in any order. */
class Arrivals<T> {
  readonly #values = new Map<string, T>();
  readonly #events = new EventEmitter().setMaxListeners(0);

  set(key: string, value: T): void {
    this.#values.set(key, value);
    this.#events.emit("set");
  }

  delete = (key: string): void => void this.#values.delete(key);

  async get(key: string, signal: AbortSignal): Promise<T> {
    for (;;) {
      const value = this.#values.get(key);
      if (value !== undefined) return value;
      await once(this.#events, "set", { signal });
    }
  }
}

/** Shows the builder's output as the log of one step. */
function startProgress({ io: { clock } }: Engine, ref: string, send: GrpcCall["send"]) {
  const digest = `sha256:${createHash("sha256").update(ref).digest("hex")}`;
  const step = { 1: digest, 3: "building with templatecenter", 5: toTimestamp(clock.now()) };
  send({ 1: step });
  return {
    print: (line: string) =>
      send({ 3: { 1: digest, 2: toTimestamp(clock.now()), 3: 1, 4: `${line}\n` } }),
    end: (error?: string) => send({ 1: { ...step, 6: toTimestamp(clock.now()), 7: error } }),
  };
}

/** A session that several builds share has its connection inside a call. */
async function tunnelSession(
  sessions: Arrivals<GrpcClient>,
  { request, later, headers, send }: GrpcCall,
): Promise<void> {
  const id = String(headers[SESSION_HEADER]);
  // The flow control of the inner connection bounds both directions.
  const connection = new Duplex({
    read: () => undefined,
    write(bytes: Buffer, _encoding, done) {
      send({ 1: bytes });
      done();
    },
  });
  sessions.set(id, new GrpcClient(connection));
  try {
    connection.push(request.bytes(1));
    for await (const message of later) connection.push(message.bytes(1));
  } finally {
    sessions.delete(id);
    connection.destroy();
  }
}

/** Makes the handler of one connection, with which the state of its builds ends. */
function createHandler(engine: Engine, sessions: Arrivals<GrpcClient>): GrpcHandler {
  const frontendOptions = new Map<string, ReadonlyMap<string, string>>();
  const returns = new Arrivals<Message>();
  const watchers = new Arrivals<GrpcCall["send"]>();
  const results = new Arrivals<{ readonly templateId: Promise<string | undefined> }>();
  const readRef = ({ headers }: GrpcCall) => String(headers["buildkit-controlapi-buildid"]);

  async function awaitBuild(ref: string, signal: AbortSignal): Promise<string> {
    const id = frontendOptions.has(ref) && (await (await results.get(ref, signal)).templateId);
    if (!id) throw unsupported("a build context from another client's build");
    return id;
  }

  /** @returns the template's id */
  async function solve({ request, signal, send }: GrpcCall): Promise<string | undefined> {
    const [ref, sessionId] = [request.text(1), request.text(5)];
    if (request.text(6) !== "" || request.bytes(2).length > 0)
      throw unsupported("a client of BuildKit other than buildx");
    const [failure] = (await returns.get(ref, signal)).messages(2);
    if (failure !== undefined) throw new DockerError(400, failure.text(2));
    const options = frontendOptions.get(ref);
    // buildx reads the capabilities through an empty build.
    if (options === undefined) {
      send({});
      return undefined;
    }
    if (request.bytes(12).length > 0) throw unsupported("a source policy");
    const { print, end } = startProgress(engine, ref, await watchers.get(ref, signal));
    // buildx refuses a strict policy itself, and offers one for any context that it cannot search.
    if (request.text(15) !== "") print("note: build policies are not applied");
    const getSession = (id = sessionId) => sessions.get(id, signal);
    let templateId: string | undefined;
    await withScratchFolder(engine, async (dir) => {
      const { names, isFolder } = readOutput(request, print);
      templateId = await solveDockerfile(
        engine,
        {
          options,
          names,
          getSession,
          awaitBuild: (other) => awaitBuild(other, signal),
          print,
          signal,
        },
        dir,
      );
      if (isFolder) {
        await exportFolder(engine, await getSession(), { templateId, dir, print, signal });
        return send({});
      }
      const id = toImageId(templateId);
      print(`writing image ${id}`);
      for (const name of names) print(`naming to ${name}`);
      send({
        1: toMapEntries({ "containerimage.digest": id, "containerimage.config.digest": id }),
      });
    }).catch((error: unknown) => {
      end(toDockerError(error).message);
      throw error;
    });
    end();
    return templateId;
  }

  const methods: Record<string, GrpcHandler> = {
    async [`${CONTROL}/ListWorkers`]({ send }) {
      const platform = { 1: await fetchFirstArchitecture(engine.client), 2: "linux" };
      send({ 1: { 1: "templatecenter", 2: toMapEntries(WORKER_LABELS), 3: platform } });
    },
    async [`${CONTROL}/Solve`](call) {
      const templateId = solve(call);
      await templateId.finally(() => results.set(call.request.text(1), { templateId }));
    },
    async [`${CONTROL}/Status`]({ request, send, signal }) {
      watchers.set(request.text(1), send);
      await results.get(request.text(1), signal);
    },
    [`${CONTROL}/Session`]: (call) => tunnelSession(sessions, call),
    [`${CONTROL}/DiskUsage`]: (call) => reportCache(engine, call),
    [`${CONTROL}/Prune`]: (call) => pruneCache(engine, call),
    [`${GATEWAY}/Ping`]: ({ send }) => send({ 1: CAPABILITIES.map((id) => ({ 1: id, 2: 1 })) }),
    [`${GATEWAY}/Solve`](call) {
      if (call.request.text(2) !== "dockerfile.v0")
        throw unsupported("a frontend other than the Dockerfile's");
      frontendOptions.set(readRef(call), call.request.map(3));
      call.send({ 3: toLinkableResult(readRef(call)) });
    },
    // The build runs after `Return`, and reports its failure then.
    [`${GATEWAY}/Evaluate`]: ({ send }) => send({}),
    [`${GATEWAY}/Return`](call) {
      returns.set(readRef(call), call.request);
      call.send({});
    },
  };
  return (call) => {
    const handle = methods[call.method];
    if (handle !== undefined) return handle(call);
    throw new DockerError(
      501,
      `${unsupported(call.method).message}: use docker buildx build --load`,
    );
  };
}

export function createBuildKitRoutes(): EngineRoutes {
  const sessions = new Arrivals<GrpcClient>();
  return {
    async "POST /grpc"(engine, call) {
      serveGrpc(call.upgrade("h2c"), createHandler(engine, sessions));
      await once(call.signal, "abort");
    },
    async "POST /session"(_engine, call) {
      const id = String(call.request.headers[SESSION_HEADER]);
      sessions.set(id, new GrpcClient(call.upgrade("h2c")));
      await once(call.signal, "abort");
      sessions.delete(id);
    },
  };
}
