/**
 * The HTTP client of the commands. It talks to the daemon's unix socket, or to `--server URL` with
 * a token, and turns an error response back into the AppError that the daemon raised.
 */
import { readFileSync } from "node:fs";
import {
  Agent,
  request,
  type AgentOptions,
  type ClientRequest,
  type IncomingMessage,
  type RequestOptions,
} from "node:http";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { AppError, errorText, parseBearerToken, isErrorCode } from "../../domain/core.ts";
import { SOCKET_NAME, commandDataDir, namedDataDir } from "../../system/data-folder.ts";
import type { ConnectSignal } from "../../system/http-agent.ts";
import { openSocketAddress } from "../../system/socket-address.ts";
import { readTextFile } from "../../system/text-file.ts";
import { AUTHORITY_ERRORS, errorCode } from "../../system/tls-failures.ts";
import { keepEarlyResponse } from "./early-response.ts";
import type { CliIo } from "./io.ts";
import { withUpgradeAdvice } from "./older-daemon.ts";
import type { OverloadRetry } from "./retry.ts";
import { startCommand, REMOTE_HINT } from "./start-hint.ts";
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
interface Call extends CallOptions {
  readonly method?: string;
  readonly params?: Readonly<Record<string, string | number>>;
  readonly query?: Readonly<
    Record<string, string | number | boolean | readonly string[] | undefined>
  >;
  readonly body?: unknown;
  /** Replaces `body`; the headers may give its type. Only a Uint8Array can be sent again. */
  readonly stream?: Uint8Array | AsyncIterable<Uint8Array>;
  /** The daemon has closed a connection that was kept for this request. */
  readonly needsNewConnection?: boolean;
}

type Send = (
  options: RequestOptions & ConnectSignal,
  onResponse: (response: IncomingMessage) => void,
) => ClientRequest;

/** A connection of an earlier request was closed, and the request can be sent again. */
class ClosedConnection extends Error {}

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

const SILENCE_MS = 60_000;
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
 * @param retry waits for an overloaded daemon; if absent, the overload error is thrown at once
 */
export function createClient(
  target: Target,
  interrupted?: AbortSignal,
  retry?: OverloadRetry,
): Client {
  const agents: { single?: Agent; keeping?: Agent } = {};
  let closings = 0;
  const send = async (path: string, call: Call): Promise<IncomingMessage> => {
    const http = target.socketPath === undefined ? await loadTcpClient(target) : SOCKET_CLIENT;
    const agent = mayReuseConnection(target, call)
      ? (agents.keeping ??= http.createAgent(KEEP))
      : (agents.single ??= http.createAgent({}));
    const closingsBefore = closings;
    return exchange(http.request, requestOptions(target, path, call, agent), call).catch(
      (error: unknown) => {
        if (error instanceof ClosedConnection && closings === closingsBefore)
          return send(path, { ...call, needsNewConnection: true });
        throw unreachable(target, error, call.signal);
      },
    );
  };
  const open = async (path: string, call: Call = {}, waitedMs = 0): Promise<IncomingMessage> => {
    const response = await send(path, call);
    const status = response.statusCode ?? 0;
    if (status < 400) return response;
    const error = withUpgradeAdvice(
      problemError(
        status,
        await readBody(response).catch((cause: unknown) =>
          Promise.reject(unreachable(target, cause, call.signal)),
        ),
      ),
    );
    // A streamed body can't be read a second time.
    if (retry === undefined || isStreamed(call)) throw error;
    const failure = { error, retryAfter: response.headers["retry-after"], waitedMs };
    return open(path, call, waitedMs + (await retry(failure, call.signal ?? interrupted)));
  };
  return {
    target,
    stream: async (route, ...[call]) => open(...fillRoute(route, call)),
    async call(route, ...[given]) {
      const [path, call] = fillRoute(route, { ...given, signal: given?.signal ?? interrupted });
      const response = await open(path, call);
      const body = await readBody(response).catch((error: unknown) =>
        Promise.reject(unreachable(target, error, call.signal)),
      );
      const type = response.headers["content-type"] ?? "";
      const isJsonPromised = response.statusCode !== 204 && type.includes("json");
      // The daemon's tests check its responses against the same schemas.
      return (body === "" && !isJsonPromised ? undefined : parse(target, body)) as never;
    },
    close() {
      closings++;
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

const isStreamed = ({ stream }: Call): boolean =>
  stream !== undefined && !(stream instanceof Uint8Array);

function fillRoute(route: Route, call: Call = {}): [string, Call] {
  const [method, path = ""] = route.split(" ");
  const fill = (_: string, name: string) => {
    const value = String(call.params?.[name] ?? "");
    // A server resolves these parts of a path, and would then serve another route.
    if (/^\.{0,2}$/.test(value))
      throw new AppError("not_found", `nothing has the ${name} "${value}"`);
    return encodeURIComponent(value);
  };
  return [path.replaceAll(/\{(\w+)\}/g, fill), { ...call, method }];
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
    if (typeof value === "object") for (const one of value) search.append(name, one);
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

/** Sends one request. Resolves when the response headers have arrived. */
async function exchange(send: Send, options: RequestOptions, call: Call) {
  const silenceMs = call.silenceMs ?? SILENCE_MS;
  const address =
    options.socketPath === undefined ? undefined : openSocketAddress(options.socketPath);
  return new Promise<IncomingMessage>((resolve, reject) => {
    const sent = send(
      { ...options, socketPath: address?.path, connectSignal: call.signal },
      resolve,
    );
    // Errors after the response headers surface on the body stream.
    sent.on("error", (error: NodeJS.ErrnoException) => {
      const isClosed = sent.reusedSocket && ["ECONNRESET", "EPIPE"].includes(error.code ?? "");
      // A system call fails only if the daemon has not read the request. Otherwise the socket ends.
      const mayRepeat = options.method === "GET" || error.syscall !== undefined;
      reject(isClosed && mayRepeat ? new ClosedConnection(error.message, { cause: error }) : error);
    });
    if (call.signal !== undefined) destroyOnAbort(sent, call.signal);
    sent.setTimeout(silenceMs, () => sent.destroy(new Error(`no data for ${silenceMs / 1_000} s`)));
    if (call.stream !== undefined) keepEarlyResponse(sent);
    if (call.stream instanceof Uint8Array) sent.end(call.stream);
    else if (call.stream !== undefined) {
      // The stream's first bytes may wait for the response.
      sent.flushHeaders();
      pipeline(call.stream, sent, (error) => {
        if (error) reject(error);
      });
    } else sent.end(call.body === undefined ? undefined : JSON.stringify(call.body));
  }).finally(address?.close);
}

/** The `signal` option of node:http does the same, but adds 2 ms to a command. */
function destroyOnAbort(sent: ClientRequest, signal: AbortSignal): void {
  const destroy = () =>
    sent.destroy(new Error("the request was aborted", { cause: signal.reason }));
  if (signal.aborted) return void destroy();
  signal.addEventListener("abort", destroy, { once: true });
  sent.once("close", () => signal.removeEventListener("abort", destroy));
}

function unreachable(target: Target, cause: unknown, signal: AbortSignal | undefined): Error {
  if (signal?.aborted === true && cause instanceof Error) return cause;
  return new AppError("daemon_unreachable", `no daemon responds at ${target.name}`, {
    cause,
    meta: { hint: connectionHint(target, cause) },
  });
}

function connectionHint(target: Target, cause: unknown): string {
  if (errorText(cause).includes("EACCES"))
    return "the socket belongs to another user: run as root or join the templatecenter group, or start a daemon of your own";
  if (AUTHORITY_ERRORS.test(errorCode(cause)))
    return "to trust the daemon's certificate, set NODE_EXTRA_CA_CERTS to the PEM file of its CA";
  if (target.socketPath === undefined) return "check the address and that the daemon listens there";
  return process.platform === "linux"
    ? `start it with: ${startCommand(target.dataDir)}`
    : REMOTE_HINT;
}

/**
 * Turns an error response into its AppError. A body that is not the daemon's problem document
 * becomes `internal`.
 */
function problemError(status: number, body: string): AppError {
  let value: Record<string, unknown> = {};
  try {
    value = (JSON.parse(body) as Record<string, unknown> | null) ?? {};
  } catch {
    // The body is not JSON: the status is all that is known.
  }
  const { code, detail, type, title, instance, retryable, status: _status, ...meta } = value;
  if (typeof code !== "string" || !isErrorCode(code)) {
    return new AppError("internal", `the server returned ${status} without a known error code`, {
      meta: { hint: "another service may listen there: check --server" },
    });
  }
  const message = typeof detail === "string" ? detail : undefined;
  const request = typeof instance === "string" ? { request_id: instance } : {};
  return new AppError(code, message, { meta: { ...meta, ...request } });
}
