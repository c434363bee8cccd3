/** Sends requests as the operator or a project, and reads the errors of all four APIs. */
import { join } from "node:path";
import { Readable } from "node:stream";
import { Agent, request } from "undici";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { Finding } from "./finding.ts";
import { OPERATOR } from "./model.ts";

const MAX_SILENCE_MS = 300_000;
/** The code of a request whose connection has failed, so that its result is unknown. */
export const NO_RESPONSE = "no_response";

export interface RequestParts {
  /** Values for the parameters in the route's path, in their order. */
  readonly params?: readonly string[];
  readonly query?: Readonly<Record<string, string>>;
  /** Bytes and streams are sent as they are, with `type`; anything else is sent as JSON. */
  readonly body?: unknown;
  readonly type?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

export class RequestError extends Finding {
  readonly code: string;

  constructor(route: string, code: string, detail: string) {
    super(`${route} failed with ${code}`, detail);
    this.code = code;
  }
}

export const isRequestError = (error: unknown, ...codes: string[]): error is RequestError =>
  error instanceof RequestError && (codes.length === 0 || codes.includes(error.code));

interface ErrorBody {
  readonly code?: string;
  readonly error_code?: string;
  readonly ret?: { readonly error_code?: string };
}

/** These routes report their errors in a body with the status 200. */
const isCubeRoute = (route: string): boolean => route.includes(" /cube/");

export class Client {
  /** The token of each project. The operator uses the daemons' sockets. */
  readonly tokens = new Map<string, { id: string; secret: string }>();
  /** The routes that have succeeded. */
  readonly reached = new Set<string>();
  readonly #agents = new Map<string, Agent>();

  async open(daemon: TestDaemon, caller: string, route: string, parts: RequestParts) {
    const { params = [], query, body, type = "application/json", signal } = parts;
    const [method = "", pattern = ""] = route.split(" ");
    let index = 0;
    const path = pattern.replaceAll(/\{\w+\}/g, () => encodeURIComponent(params[index++] ?? ""));
    const token = this.tokens.get(caller);
    const response = await request(`${daemon.url}${path}`, {
      method,
      query,
      signal,
      dispatcher: this.#agent(daemon, caller),
      body:
        body === undefined || Buffer.isBuffer(body) || body instanceof Readable
          ? body
          : JSON.stringify(body),
      headers: {
        ...parts.headers,
        ...(body !== undefined && { "content-type": type }),
        ...(token && { authorization: `Bearer ${token.secret}` }),
      },
    }).catch(rejectAsUnknown(route));
    if (response.statusCode < 300) {
      if (!isCubeRoute(route)) this.reached.add(route);
      return response.body;
    }
    const text = await response.body.text().catch(rejectAsUnknown(route));
    const { error_code, code } = JSON.parse(text) as ErrorBody;
    throw new RequestError(route, String(error_code ?? code), text);
  }

  /** Connections are not kept, because a daemon may be killed or join a cluster at any time. */
  #agent({ dataDir }: TestDaemon, caller: string): Agent {
    const socketPath = caller === OPERATOR ? join(dataDir, "templatecenter.sock") : "";
    const limits = { pipelining: 0, headersTimeout: MAX_SILENCE_MS, bodyTimeout: MAX_SILENCE_MS };
    const agent =
      this.#agents.get(socketPath) ??
      new Agent({ ...limits, ...(socketPath !== "" && { connect: { socketPath } }) });
    this.#agents.set(socketPath, agent);
    return agent;
  }

  /** Returns the API of one node as one caller sees it. Every method throws `RequestError`. */
  connect(daemon: TestDaemon, caller: string) {
    const open = (route: string, parts: RequestParts = {}) =>
      this.open(daemon, caller, route, parts);
    const download = async (route: string, parts?: RequestParts): Promise<Buffer> => {
      const body = await open(route, parts);
      const bytes = Buffer.from(await body.arrayBuffer().catch(rejectAsUnknown(route)));
      const { ret } = (isCubeRoute(route) ? JSON.parse(String(bytes)) : {}) as ErrorBody;
      if (ret?.error_code) throw new RequestError(route, ret.error_code, String(bytes));
      this.reached.add(route);
      return bytes;
    };
    const send = async <Body = Row>(route: string, parts?: RequestParts): Promise<Body> =>
      JSON.parse(String(await download(route, parts)) || "{}") as Body;
    const get = <Body = Row>(path: string, ...params: string[]) =>
      send<Body>(`GET ${path}`, { params });
    const list = async <Item = Row>(path: string): Promise<Item[]> =>
      (await get<{ items: Item[] }>(path)).items;
    return { open, download, send, get, list };
  }

  async close(): Promise<void> {
    await Promise.all([...this.#agents.values()].map((agent) => agent.destroy()));
  }
}

export type Api = ReturnType<Client["connect"]>;

const rejectAsUnknown =
  (route: string) =>
  (error: unknown): never => {
    throw new RequestError(route, NO_RESPONSE, String(error));
  };

/** @throws Finding unless the request fails with that code */
export async function expectRefusal(response: Promise<unknown>, code: string): Promise<void> {
  try {
    await response;
  } catch (error) {
    if (isRequestError(error, code)) return;
    throw error;
  }
  throw new Finding("response", `expected ${code}, got a success`);
}
