/**
 * Connects to registries with the client of Node.js. undici would cost half a second of processor
 * time for loading it and for compiling its parser, which is WebAssembly.
 */
import http, { type ClientRequest, type IncomingMessage } from "node:http";
import https from "node:https";
import { createProxyAgent } from "../../system/outgoing/proxy-clients.ts";
import {
  HeadTimeout,
  type HttpTimeouts,
  type Transport,
  type TransportOptions,
} from "./transport.ts";

/** Unused connections are closed before the 5 s after which many servers do it. */
const KEEP = { keepAlive: true, timeout: 4_000 };

const late = (what: string, ms: number): Error =>
  Object.assign(new Error(`no ${what} within ${ms} ms`), { code: "ETIMEDOUT" });

export function httpTransport({ timeouts, tls, lookup, proxy }: TransportOptions): Transport {
  const settings = { ...KEEP, ...tls, lookup };
  const plain = createProxyAgent(proxy, "http:", timeouts.connectMs, settings);
  const secure = createProxyAgent(proxy, "https:", timeouts.connectMs, settings);
  return {
    async request({ url, method, headers, body, signal, headFactor = 1 }) {
      signal.throwIfAborted();
      const [client, agent] = url.protocol === "https:" ? [https, secure] : [http, plain];
      // The origin leaves out a login in the address, which Node.js would send.
      const path = `${url.pathname}${url.search}`;
      const options = { path, method, headers, agent, connectSignal: signal };
      const request = client.request(url.origin, options);
      const onAbort = () => request.destroy();
      signal.addEventListener("abort", onAbort);
      request.on("close", () => signal.removeEventListener("abort", onAbort));
      const headersMs = timeouts.headersMs * headFactor;
      const response = await awaitResponse(request.end(body), { ...timeouts, headersMs });
      return {
        statusCode: response.statusCode ?? 0,
        headers: response.headersDistinct,
        body: readBody(response, timeouts.idleMs, signal),
      };
    },
    async close() {
      plain.destroy();
      secure.destroy();
    },
  };
}

async function awaitResponse(
  request: ClientRequest,
  timeouts: HttpTimeouts,
): Promise<IncomingMessage> {
  let timer: NodeJS.Timeout | undefined;
  const expect = (ms: number, toError: (ms: number) => Error) => {
    clearTimeout(timer);
    timer = setTimeout(() => request.destroy(toError(ms)), ms);
  };
  request.on("socket", (socket) => {
    const onConnected = () =>
      expect(timeouts.headersMs, (ms) => new HeadTimeout(`no answer within ${ms} ms`));
    if (request.reusedSocket || request.protocol !== "https:") return onConnected();
    expect(timeouts.connectMs, (ms) => late("connection", ms));
    socket.once("secureConnect", onConnected);
  });
  try {
    return await new Promise((resolve, reject) => {
      // Without a listener, an error of an unread body would end the process.
      request.on("response", (response) => resolve(response.on("error", () => undefined)));
      request.on("error", reject);
      request.on("close", () => reject(new Error("the connection ended without a response")));
    });
  } finally {
    clearTimeout(timer);
  }
}

async function* readBody(
  response: IncomingMessage,
  idleMs: number,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let isWaiting = true;
  const timer = setTimeout(() => {
    if (isWaiting) response.destroy(late("data", idleMs));
  }, idleMs).unref();
  try {
    for await (const bytes of response as AsyncIterable<Buffer>) {
      isWaiting = false;
      yield bytes;
      isWaiting = true;
      timer.refresh();
    }
    // Destroying a request drops the rest of a body that has arrived, without an error.
    signal.throwIfAborted();
  } finally {
    clearTimeout(timer);
  }
}
