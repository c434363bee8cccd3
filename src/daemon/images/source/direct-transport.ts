/**
 * Connects to registries with the client of Node.js. undici would cost half a second of processor
 * time for loading it and for compiling its parser, which is WebAssembly.
 */
import http, { type ClientRequest, type IncomingMessage } from "node:http";
import https from "node:https";
import type { HttpTimeouts, Transport, TransportOptions } from "./transport.ts";

/** Unused connections are closed before the 5 s after which many servers do it. */
const KEEP = { keepAlive: true, timeout: 4_000 };

const late = (what: string, ms: number): Error =>
  Object.assign(new Error(`no ${what} within ${ms} ms`), { code: "ETIMEDOUT" });

export function directTransport({ timeouts, tls }: TransportOptions): Transport {
  const plain = new http.Agent(KEEP);
  const secure = new https.Agent({ ...KEEP, ...tls });
  return {
    async request({ url, method, headers, body, signal }) {
      signal.throwIfAborted();
      const [client, agent] = url.protocol === "https:" ? [https, secure] : [http, plain];
      // The origin leaves out a login in the address, which Node.js would send.
      const path = `${url.pathname}${url.search}`;
      const request = client.request(url.origin, { path, method, headers, agent });
      const onAbort = () => request.destroy();
      signal.addEventListener("abort", onAbort);
      request.on("close", () => signal.removeEventListener("abort", onAbort));
      const answer = await answerTo(request.end(body), timeouts);
      return {
        statusCode: answer.statusCode ?? 0,
        headers: answer.headersDistinct,
        body: bodyOf(answer, timeouts.idleMs, signal),
      };
    },
    async close() {
      plain.destroy();
      secure.destroy();
    },
  };
}

async function answerTo(request: ClientRequest, timeouts: HttpTimeouts): Promise<IncomingMessage> {
  let timer: NodeJS.Timeout | undefined;
  const expect = (what: string, ms: number) => {
    clearTimeout(timer);
    timer = setTimeout(() => request.destroy(late(what, ms)), ms);
  };
  expect("connection", timeouts.connectMs);
  request.on("socket", (socket) => {
    const onConnected = () => expect("answer", timeouts.headersMs);
    if (request.reusedSocket) onConnected();
    else socket.once(request.protocol === "https:" ? "secureConnect" : "connect", onConnected);
  });
  try {
    return await new Promise((resolve, reject) => {
      // Without a listener, an error of an unread body would end the process.
      request.on("response", (answer) => resolve(answer.on("error", () => undefined)));
      request.on("error", reject);
      request.on("close", () => reject(new Error("the connection ended without a response")));
    });
  } finally {
    clearTimeout(timer);
  }
}

async function* bodyOf(
  answer: IncomingMessage,
  idleMs: number,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let isWaiting = true;
  const timer = setTimeout(() => {
    if (isWaiting) answer.destroy(late("data", idleMs));
  }, idleMs).unref();
  try {
    for await (const bytes of answer as AsyncIterable<Buffer>) {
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
