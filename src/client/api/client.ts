/**
 * The HTTP client of the commands. It talks to the daemon's unix socket, or to `--server URL` with
 * a token, and turns an error response back into the AppError that the daemon raised.
 */
import { readFileSync } from "node:fs";
import {
  Agent,
  request,
  type AgentOptions,
  type IncomingMessage,
  type RequestOptions,
} from "node:http";
import { join } from "node:path";
import { AppError, NOT_STARTED, isAppError, parseBearerToken } from "../../domain/core.ts";
import { SOCKET_NAME, commandDataDir, namedDataDir } from "../../system/data-folder.ts";
import { readTextFile } from "../../system/text-file.ts";
import { Attempts } from "./attempts.ts";
import { problemError, unreachable } from "./failures.ts";
import {
  ClosedConnection,
  NotDelivered,
  exchange,
  isReset,
  type Exchange,
  type Send,
} from "./http-exchange.ts";
import { INTERACTIVE_ROUTES } from "./interactive-routes.ts";
import type { InteractiveTransport } from "./interactive-transport.ts";
import type { CliIo } from "./io.ts";
import { RequestBody } from "./request-body.ts";
import type { Retry } from "./retry.ts";
import type {
  CallOptions,
  JsonRoute,
  LineOf,
  RequestArguments,
  ResponseOf,
  Route,
} from "./route-types.ts";

export interface Target {
  /** `http://host:port`; a placeholder host when the connection is a unix socket. */
  readonly origin: string;
  readonly socketPath?: string;
  readonly token?: string;
  /** The address as error messages name it. */
  readonly name: string;
  readonly dataDir: string;
}

export interface ConnectionOptions {
  readonly dataDir?: string;
  readonly server?: string;
  readonly token?: string;
  readonly tokenFile?: string;
}

/** A request to any route. */
interface Call extends Exchange {
  readonly method?: string;
  readonly params?: Readonly<Record<string, string | number>>;
  readonly query?: Readonly<
    Record<string, string | number | boolean | readonly string[] | undefined>
  >;
  readonly isInteractive?: boolean;
  /** Replaces `body`; the headers may give its type. Only a Uint8Array can be sent again. */
  readonly stream?: Uint8Array | AsyncIterable<Uint8Array>;
  /** The daemon has closed a connection that was kept for this request. */
  readonly needsNewConnection?: boolean;
}

type Read<T> = (response: IncomingMessage) => T | Promise<T>;

/** `line` has no value: it gives `readJsonLines` the type of the lines. */
export type StreamedResponse<Line> = IncomingMessage & { readonly line?: Line };

export interface Client {
  readonly target: Target;
  /** @throws AppError from the daemon's response, or daemon_unreachable */
  call<R extends JsonRoute>(route: R, ...request: RequestArguments<R>): Promise<ResponseOf<R>>;
  /** Returns the response as a stream, for downloads and events. @throws AppError as `call` */
  stream<R extends Route>(
    route: R,
    ...request: RequestArguments<R>
  ): Promise<StreamedResponse<LineOf<R>>>;
  close(): void;
}

const CONNECT_MS = 5_000;
/** Unused connections are closed long before the daemon closes them. */
const KEEP = { keepAlive: true, maxFreeSockets: 4, timeout: 30_000 };

/** Reads `<data>/daemon.json`, which the daemon writes when it starts to listen. */
function daemonFile(dataDir: string): { socket?: string } | undefined {
  try {
    const value = JSON.parse(readFileSync(join(dataDir, "daemon.json"), "utf8")) as unknown;
    const socket = typeof value === "object" && value !== null && "socket" in value && value.socket;
    return typeof socket === "string" ? { socket } : {};
  } catch {
    return undefined;
  }
}

/** @throws AppError config_invalid for a token that HTTP cannot carry */
async function findToken(
  io: Pick<CliIo, "env">,
  options: ConnectionOptions,
): Promise<string | undefined> {
  const { tokenFile: file, token } = options;
  if (file !== undefined) {
    const name = "the token file";
    return parseBearerToken(await readTextFile(file, name, "config_invalid"), `${name} ${file}`);
  }
  if (token !== undefined) return parseBearerToken(token, "--token");
  const variable = io.env["TEMPLATECENTER_TOKEN"] ?? "";
  return variable === "" ? undefined : parseBearerToken(variable, "TEMPLATECENTER_TOKEN");
}

/** @throws AppError config_invalid when --server is not an HTTP address */
export async function findTarget(
  io: Pick<CliIo, "env">,
  options: ConnectionOptions,
): Promise<Target> {
  const dataDir = namedDataDir(io.env, options.dataDir) ?? commandDataDir(io.env);
  const server = options.server ?? io.env["TEMPLATECENTER_SERVER"];
  if (server !== undefined && server !== "") {
    const url = URL.canParse(server) ? new URL(server) : undefined;
    if (url === undefined || !/^https?:$/.test(url.protocol)) {
      const example = "http://127.0.0.1:7330";
      throw new AppError(
        "config_invalid",
        `--server ${server} is not an address such as ${example}`,
      );
    }
    return { origin: url.origin, name: url.origin, token: await findToken(io, options), dataDir };
  }
  const socketPath = daemonFile(dataDir)?.socket ?? join(dataDir, SOCKET_NAME);
  return { origin: "http://localhost", socketPath, name: socketPath, dataDir };
}

const SOCKET_CLIENT = {
  request: (...args: Parameters<Send>) => request(...args),
  createAgent: (options: AgentOptions) => new Agent(options),
};

/** Commands that use the daemon's socket load nothing of this. */
async function loadTcpClient({ origin }: Target): Promise<typeof SOCKET_CLIENT> {
  const { protocol } = new URL(origin);
  const { createAgent } = await import("../../system/http-agent.ts");
  return {
    request: protocol === "https:" ? (await import("node:https")).request : request,
    createAgent: (options) => createAgent(protocol, CONNECT_MS, options),
  };
}

/**
 * Uses node:http: richer HTTP clients take longer to load than most commands take to run.
 * @param interrupted aborts each `call` that has no signal of its own
 * @param retry waits before a refused request is repeated; if absent, no request is repeated
 */
export function createClient(target: Target, interrupted?: AbortSignal, retry?: Retry): Client {
  const agents: { single?: Agent; keeping?: Agent } = {};
  let interactive: InteractiveTransport | undefined;
  let closing = new AbortController();
  let responses = 0;
  const send = async (path: string, call: Call, closed: AbortSignal): Promise<IncomingMessage> => {
    const http = target.socketPath === undefined ? await loadTcpClient(target) : SOCKET_CLIENT;
    const agent = mayReuseConnection(target, call)
      ? (agents.keeping ??= http.createAgent(KEEP))
      : (agents.single ??= http.createAgent({}));
    const options = requestOptions(target, path, call, agent);
    if (call.isInteractive === true && target.socketPath === undefined) {
      const { createInteractiveTransport } = await import("./interactive-transport.ts");
      interactive ??= createInteractiveTransport(target.origin, http.request);
      return interactive(options, call, closed);
    }
    return exchange(http.request, options, call).catch((error: unknown) => {
      if (!(error instanceof ClosedConnection) || closed.aborted) throw error;
      return send(path, { ...call, needsNewConnection: true }, closed);
    });
  };
  const repeat = async <T>(path: string, call: Call, read: Read<T>): Promise<T> => {
    const [closed, signal] = [closing.signal, call.signal ?? interrupted];
    const attempts = new Attempts(path, call);
    for (let waitedMs = 0; ;) {
      let response: IncomingMessage | undefined;
      try {
        const headers = { ...call.headers, ...attempts.headers };
        response = await send(path, { ...call, headers }, closed);
        const { statusCode: status = 0 } = response;
        if (status < 500) responses++;
        if (status < 400) return await read(response);
        throw problemError(target, status, await readBody(response));
      } catch (thrown) {
        const cause = thrown instanceof NotDelivered ? thrown.cause : thrown;
        const error = attempts.explain(unreachable(target, cause, call.signal));
        if (retry === undefined || call.upload?.isConsumed === true || !isAppError(error))
          throw error;
        const retryAfter = response?.headers["retry-after"];
        const isCut = wasCutOff(thrown, response?.statusCode) && isRepeatable(call);
        if (isCut) attempts.noteCut(error);
        const isRestart =
          call.awaitsRestart !== false &&
          (isCut || wasNotServed(thrown) || attempts.isUndecided(thrown));
        if (!closed.aborted)
          waitedMs += await retry({ error, retryAfter, waitedMs, isRestart, responses }, signal);
        if (closed.aborted) throw error;
      }
    }
  };
  const open = async <T>(route: Route, given: Call | undefined, read: Read<T>): Promise<T> => {
    const [path, call] = fillRoute(route, given);
    return repeat(path, call, read).finally(() => call.upload?.discard());
  };
  return {
    target,
    stream: (route, ...[call]) => open(route, call, (response) => response),
    call: (route, ...[call]) =>
      open(route, { ...call, signal: call?.signal ?? interrupted }, async (response) => {
        const body = await readBody(response);
        const type = response.headers["content-type"] ?? "";
        const isJsonPromised = response.statusCode !== 204 && type.includes("json");
        // The daemon's tests check its responses against the same schemas.
        return (body === "" && !isJsonPromised ? undefined : parse(target, body)) as never;
      }),
    close() {
      // The default reason is a DOMException, which a command would have to load.
      closing.abort("the client was closed");
      closing = new AbortController();
      agents.single?.destroy();
      agents.keeping?.destroy();
    },
  };
}

/**
 * The daemon may just have closed a kept connection. A read can then be repeated. So can a change,
 * but only a Unix socket tells whether the request has arrived.
 */
const mayReuseConnection = ({ socketPath }: Target, call: Call): boolean =>
  call.needsNewConnection !== true &&
  call.stream === undefined &&
  (call.method === "GET" || socketPath !== undefined);

/** The request may be repeated although the daemon may have served it. See also `Attempts`. */
const isRepeatable = ({ method, upload, isInteractive }: Call): boolean =>
  method === "GET" ||
  method === "DELETE" ||
  (method === "PUT" && upload !== undefined) ||
  // Only its body has an effect, and a consumed stream is never repeated.
  (isInteractive === true && upload?.isStream === true);

/** A restart of the daemon explains the failure, and the request has had no effect. */
const wasNotServed = (thrown: unknown): boolean =>
  thrown instanceof NotDelivered ||
  (isAppError(thrown, "daemon_draining") && thrown.meta["reason"] === NOT_STARTED);

/** A restart of the daemon explains the failure, and the request may have had its effect. */
function wasCutOff(thrown: unknown, status: number | undefined): boolean {
  if (wasNotServed(thrown)) return false;
  // A proxy also returns these statuses if the daemon has ended while it served the request.
  const isFromProxy =
    isAppError(thrown, "daemon_unreachable") && (status === 502 || status === 503);
  return isFromProxy || isAppError(thrown, "daemon_draining") || isReset(thrown);
}

function fillRoute(route: Route, call: Call = {}): [string, Call] {
  const [method, path = ""] = route.split(" ");
  const fill = (_: string, name: string) => {
    const value = String(call.params?.[name] ?? "");
    // A server resolves these parts of a path, and would then serve another route.
    if (/^\.{0,2}$/.test(value))
      throw new AppError("not_found", `nothing has the ${name} "${value}"`);
    return encodeURIComponent(value);
  };
  const upload = call.stream === undefined ? undefined : new RequestBody(call.stream);
  const isInteractive = INTERACTIVE_ROUTES.includes(route);
  return [path.replaceAll(/\{(\w+)\}/g, fill), { ...call, method, upload, isInteractive }];
}

/** Returns a client whose `call` has these options, unless a request has its own. */
export const withCallOptions = (client: Client, options: CallOptions): Client => ({
  ...client,
  call: (route, ...[call]) => client.call(route, ...([{ ...options, ...call }] as never)),
});

/** Uses events, because the stream's iterator takes longer to load than a response to read. */
export const readBytes = (message: IncomingMessage): Promise<Buffer> =>
  new Promise((resolve, reject) => {
    const parts: Buffer[] = [];
    message.on("data", (part: Buffer) => parts.push(part)).on("error", reject);
    message.on("end", () => resolve(Buffer.concat(parts)));
  });

const readBody = async (response: IncomingMessage) => (await readBytes(response)).toString();

function parse(target: Target, body: string): unknown {
  try {
    return JSON.parse(body) as unknown;
  } catch (cause) {
    const hint = "another service may listen there: check --server";
    const text = `${target.name} does not respond like a templatecenter daemon`;
    throw new AppError("daemon_unreachable", text, { cause, meta: { hint } });
  }
}

function toHost({ origin }: Target) {
  const { hostname, port } = new URL(origin);
  // A request takes an IPv6 address without the brackets that it has in a URL.
  return { host: hostname.replace(/^\[(.*)\]$/, "$1"), port };
}

function requestOptions(target: Target, path: string, call: Call, agent: Agent): RequestOptions {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(call.query ?? {})) {
    if (typeof value === "object") for (const text of value) search.append(name, text);
    else if (value !== undefined) search.append(name, String(value));
  }
  const headers: Record<string, string> = { accept: "application/json", ...call.headers };
  if (target.token !== undefined) headers["authorization"] = `Bearer ${target.token}`;
  if (call.body !== undefined) headers["content-type"] = "application/json";
  if (call.stream !== undefined) headers["content-type"] ??= "application/octet-stream";
  return {
    ...(target.socketPath === undefined ? toHost(target) : { socketPath: target.socketPath }),
    // Only TLS needs the name, and deriving it compiles a pattern for IPv6 addresses: 3 ms.
    ...(target.origin.startsWith("https:") ? {} : { servername: "" }),
    path: search.size === 0 ? path : `${path}?${search.toString()}`,
    method: call.method ?? "GET",
    headers,
    agent,
  };
}
