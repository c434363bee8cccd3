/** Sends one request over a WebSocket, and presents its response as node:http does. */
import { IncomingMessage, type RequestOptions } from "node:http";
import type { Socket } from "node:net";
import { WebSocket, type ClientOptions } from "ws";
import { AppError } from "../../domain/core.ts";
import { BODY_PROTOCOL, BODY_SOCKET_OPTIONS, BodySocket } from "../../system/body-socket.ts";
import { realClock } from "../../system/clock.ts";
import {
  NotDelivered,
  SILENCE_MS,
  destroyOnAbort,
  silenceError,
  type Exchange,
} from "./http-exchange.ts";

const NORMAL_CLOSURE = 1_000;
const SLOW_HANDSHAKE_MS = 3_000;

/** The error that node:http gives a response which breaks off. */
const toReset = (cause: unknown) =>
  Object.assign(new Error("aborted", { cause }), { code: "ECONNRESET" });

/** Emits `head` when it has its status and headers. */
class SocketResponse extends IncomingMessage {
  readonly #webSocket: WebSocket;
  readonly #bodies: BodySocket;

  constructor(webSocket: WebSocket, transport: Socket, call: Exchange) {
    super(transport);
    const { upload, sendsAfterResponse = false, silenceMs = SILENCE_MS } = call;
    const silence =
      silenceMs === 0 ? undefined : setTimeout(() => this.cut(silenceError(silenceMs)), silenceMs);
    const sendUpload = () =>
      upload?.send(this.#bodies.outgoing, (error) => {
        if (!this.complete) this.destroy(error);
      });
    this.#webSocket = webSocket;
    this.#bodies = new BodySocket(webSocket, realClock, {
      onHead: ({ status, headers }) => {
        Object.assign(this, { statusCode: status, headers }).emit("head");
        if (sendsAfterResponse && status < 400) sendUpload();
      },
      push: (bytes) => {
        silence?.refresh();
        return this.push(bytes);
      },
      onSent: () => void silence?.refresh(),
      onComplete: () => {
        this.complete = true;
        webSocket.close(NORMAL_CLOSURE);
        // Waiting for the daemon's confirmation would delay a command's exit by a round trip.
        webSocket.terminate();
      },
      onClose: (failure) => {
        clearTimeout(silence);
        this.cut(failure);
      },
    });
    const { outgoing } = this.#bodies;
    outgoing.once("close", () => {
      if (!outgoing.writableFinished) this.cut(outgoing.errored ?? undefined);
    });
    if (!sendsAfterResponse) sendUpload();
  }

  cut(cause: unknown): void {
    if (!this.complete) this.destroy(toReset(cause));
  }

  override _read(): void {
    this.#bodies.resume();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#webSocket.terminate();
    done(error);
  }
}

interface SocketResult {
  /** Otherwise the response is the refusal of the handshake, and the upload is unread. */
  readonly isUpgraded: boolean;
  readonly response: IncomingMessage;
}

/**
 * @param closed ends the request: the agent no longer owns a connection after the upgrade
 * @param mayGiveUp is asked when the handshake is slow
 * @returns undefined if the handshake was given up; the upload is then unread
 */
export function exchangeOverSocket(
  origin: string,
  { path, headers, agent }: RequestOptions,
  call: Exchange,
  closed: AbortSignal,
  mayGiveUp: () => Promise<boolean>,
): Promise<SocketResult | undefined> {
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(`${origin}${path ?? ""}`, BODY_PROTOCOL, {
      ...BODY_SOCKET_OPTIONS,
      headers,
      agent,
      connectSignal: call.signal,
      finishRequest(request) {
        const text = `no response to the handshake of a WebSocket for ${SILENCE_MS / 1_000} s`;
        const onSilence = (): void => {
          reject(new AppError("daemon_unreachable", `${origin}: ${text}`));
          request.destroy();
        };
        request.setTimeout(SILENCE_MS, onSilence).end();
      },
    } as ClientOptions);
    const giveUp = async (): Promise<void> => {
      const isWaiting = () => socket.readyState === socket.CONNECTING;
      if (!isWaiting() || !(await mayGiveUp()) || !isWaiting()) return;
      resolve(undefined);
      socket.terminate();
    };
    const slow = realClock.after(SLOW_HANDSHAKE_MS, () => void giveUp());
    socket.once("close", () => slow.cancel());
    let response: SocketResponse | undefined;
    socket.on("error", (cause) => {
      if (response === undefined) reject(new NotDelivered(cause.message, { cause }));
    });
    socket.once("unexpected-response", (_request, refusal) => {
      resolve({ isUpgraded: false, response: refusal.once("close", () => socket.terminate()) });
    });
    socket.once("upgrade", ({ socket: connection }) => {
      socket.once("open", () => {
        const opened = (response = new SocketResponse(socket, connection, call));
        opened.on("error", reject);
        opened.once("head", () => resolve({ isUpgraded: true, response: opened }));
      });
    });
    const destroy = (error: Error): void => {
      reject(error);
      response?.cut(error);
      socket.terminate();
    };
    for (const signal of [call.signal, closed])
      destroyOnAbort({ destroy, once: (event, listener) => socket.once(event, listener) }, signal);
  });
}
