/**
 * Chooses how an interactive body travels over TCP: in a WebSocket, or as a plain request's body if
 * a proxy refuses WebSockets.
 */
import type { IncomingMessage, RequestOptions } from "node:http";
import { PassThrough } from "node:stream";
import { AppError } from "../../domain/core.ts";
import { realClock } from "../../system/clock.ts";
import { isGatewayStatus } from "./failures.ts";
import { exchange, type Exchange, type Send } from "./http-exchange.ts";
import { RequestBody } from "./request-body.ts";
import { exchangeOverSocket } from "./socket-exchange.ts";

/** WebSockets are tried again after this time, because the proxy may have been reconfigured. */
const FALLBACK_MS = 60_000;
const PROBE_MS = 2_000;

export type InteractiveTransport = (
  options: RequestOptions,
  call: Exchange,
  closed: AbortSignal,
) => Promise<IncomingMessage>;

/** The plain request would get the same response as the handshake. */
const isFinal = ({ statusCode = 0, headers }: IncomingMessage): boolean =>
  isGatewayStatus(statusCode) ||
  (statusCode !== 405 && headers["content-type"]?.includes("problem+json") === true);

/** Sends a request whose body never ends, which the daemon responds to at once if it arrives. */
async function buffersRequests(send: Send, given: RequestOptions, { signal }: Exchange) {
  const options = { ...given, method: "GET", path: "/healthz" };
  const headers = Object.assign({ "transfer-encoding": "chunked" }, given.headers);
  const [body, decided] = [new PassThrough(), new AbortController()];
  const probe = async (): Promise<boolean> => {
    // Some proxies pass on a request's head only with the first byte of its body.
    body.write("\n");
    const upload = new RequestBody(body);
    (await exchange(send, { ...options, headers }, { upload, signal })).destroy();
    return false;
  };
  // A daemon that is only slow delays this complete request as well.
  const overtake = async (): Promise<boolean> => {
    await realClock.sleep(PROBE_MS, decided);
    (await exchange(send, options, { signal: decided.signal })).destroy();
    await realClock.sleep(PROBE_MS, decided);
    return true;
  };
  try {
    return await Promise.race([probe(), overtake()]);
  } finally {
    decided.abort();
    body.destroy();
  }
}

export function createInteractiveTransport(origin: string, send: Send): InteractiveTransport {
  let plainUntil = -Infinity;
  let overtaking: Promise<boolean> | undefined;
  /** Some proxies never respond to a handshake. A daemon that is only slow responds to it first. */
  const isOvertaken = (options: RequestOptions, signal: AbortSignal) =>
    (overtaking ??= buffersRequests(send, options, { signal })
      .then(async (buffers) => !buffers && realClock.sleep(PROBE_MS, { signal }).then(() => true))
      .catch(() => false)
      .finally(() => (overtaking = undefined)));
  return async (options, call, closed) => {
    // Behind a proxy, the response may wait for the body's first byte.
    const sendPlain = () => exchange(send, options, { ...call, sendsAfterResponse: false });
    if (realClock.monotonic() < plainUntil) return sendPlain();
    const result = await exchangeOverSocket(origin, options, call, closed, () =>
      isOvertaken(options, closed),
    );
    if (result !== undefined && (result.isUpgraded || isFinal(result.response)))
      return result.response;
    result?.response.destroy();
    if (call.upload?.isStream !== true) return sendPlain();
    if (result !== undefined && (await buffersRequests(send, options, call))) {
      // The advice is in the message, because docker's clients and MCP show no hints.
      throw new AppError(
        "config_invalid",
        `${origin} accepts no WebSocket, and a proxy there buffers requests, so no input would arrive: let the proxy pass WebSockets`,
      );
    }
    plainUntil = realClock.monotonic() + FALLBACK_MS;
    return sendPlain();
  };
}
