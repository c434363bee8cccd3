/** Decides which failed connections to a process are tried again, and for how long. */
import { randomInt } from "node:crypto";
import {
  ATTACHMENT,
  AppError,
  type ErrorCode,
  INTERRUPTED,
  backoffMs,
  endText,
  errorText,
  isAppError,
  NOT_STARTED,
} from "../../../domain/core.ts";
import type { AttachmentRequest } from "../../../domain/index.ts";
import {
  type ConnectionEvent,
  type ProcessConnection,
  type ProcessDeps,
  mayPass,
  openConnection,
} from "./connection.ts";
import { openPlainConnection } from "./plain-connection.ts";

const RETRY = { firstMs: 50, maxMs: 1_000 };
/** For a proxy that reaches no daemon. A user should soon learn that the daemon is down. */
const MAX_UNSENT_MS = 10_000;
const PAUSE_CHECK_MS = 500;

export interface Connected extends ConnectionEvent {
  readonly connection: ProcessConnection;
  readonly started: NonNullable<ConnectionEvent["started"]>;
}

/** @throws the error that the daemon reports, or an Error if the events have ended */
export async function readEvent({ events }: ProcessConnection): Promise<ConnectionEvent> {
  const next = await events.next();
  if (next.done === true) throw new Error("the connection was closed");
  if (next.value.error === undefined) return next.value;
  const { code, detail, reason } = next.value.error;
  throw new AppError(code as ErrorCode, detail, { meta: reason === undefined ? {} : { reason } });
}

/** The request had no effect. */
const isRefused = (error: unknown): boolean =>
  isAppError(error, "too_many_requests") || isAppError(error, "daemon_draining");

/** Other failures to connect, such as a wrong address or certificate, have sent no request. */
const CUT_CODES = new Set([undefined, "ECONNRESET", "EPIPE", "ERR_STREAM_PREMATURE_CLOSE"]);

/** The request may have had its effect. */
function isInterrupted(error: unknown): boolean {
  if (!isAppError(error)) return true;
  if (error.code !== "daemon_unreachable") return error.meta["reason"] === INTERRUPTED;
  return CUT_CODES.has((error.cause as NodeJS.ErrnoException | undefined)?.code);
}

export class Connector {
  /** A name is replaced by its id, because another sandbox may get the name. */
  sandboxId: string;
  readonly #deps: ProcessDeps;
  readonly #signal: AbortSignal;
  readonly #onInputTaken: (bytes: number) => void;

  constructor(
    deps: ProcessDeps,
    sandboxId: string,
    signal: AbortSignal,
    onInputTaken: (bytes: number) => void,
  ) {
    this.#deps = deps;
    this.sandboxId = sandboxId;
    this.#signal = signal;
    this.#onInputTaken = onInputTaken;
  }

  /** Makes the first connection. The key keeps a repeated request from starting a second command. */
  async connect(request: AttachmentRequest): Promise<Connected> {
    const { clock } = this.#deps;
    const began = clock.monotonic();
    for (let attempt = 1, limitMs = 0; ; attempt++) {
      try {
        return await this.#open(request);
      } catch (error) {
        this.#signal.throwIfAborted();
        const isUnsent = isAppError(error) && error.meta["reason"] === NOT_STARTED;
        if (isInterrupted(error) && !isUnsent) {
          // The daemon completes the start of a main command by itself, and without the key.
          const isMain = request.to === "main" || (request.to === "command" && request.main);
          const again = isMain ? { to: "key" as const, key: request.key } : request;
          return this.reconnect({ ...again, position: 0 });
        }
        if (isRefused(error)) limitMs = ATTACHMENT.reconnectMs;
        else if (isInterrupted(error)) limitMs ||= MAX_UNSENT_MS;
        else if (!isAppError(error, "daemon_unreachable")) throw error;
        if (clock.monotonic() - began >= limitMs) throw error;
      }
      await this.#pause(attempt);
    }
  }

  /** Waits for the daemon for a limited time, and for a resume or for memory without a limit. */
  async reconnect(request: AttachmentRequest): Promise<Connected> {
    const { clock } = this.#deps;
    // An attempt counts for at most a quarter of the limit, so that a suspended machine still retries.
    for (let attempt = 1, waitedMs = 0; ; attempt++) {
      const began = clock.monotonic();
      await this.#pause(attempt);
      try {
        return await this.#open(request);
      } catch (error) {
        this.#signal.throwIfAborted();
        if (isAppError(error, "no_capacity")) {
          waitedMs = 0;
          continue;
        }
        const isInactive =
          isAppError(error, "wrong_status") || isAppError(error, "sandbox_not_found");
        if (isInactive && (await this.#awaitResume())) waitedMs = 0;
        else waitedMs += Math.min(clock.monotonic() - began, ATTACHMENT.reconnectMs / 4);
        const isGone = isAppError(error, "not_found") || isAppError(error, "driver_unsupported");
        if (isGone || waitedMs > ATTACHMENT.reconnectMs) throw this.toLossError(errorText(error));
        if (!isInactive && !mayPass(error)) throw error;
      }
    }
  }

  toLossError(why: string): AppError {
    const text = `the connection to sandbox ${this.sandboxId} was lost: ${why}`;
    return new AppError("sandbox_unavailable", text);
  }

  async #open(request: AttachmentRequest): Promise<Connected> {
    const { client } = this.#deps;
    const wanted = { sandboxId: this.sandboxId, request, signal: this.#signal };
    const connection = await openConnection(client, wanted).catch((error: unknown) => {
      // The transport reports that for a proxy that buffers requests and passes no WebSockets.
      if (!isAppError(error, "config_invalid")) throw error;
      return openPlainConnection(client, wanted, this.#onInputTaken);
    });
    try {
      const { started, ...first } = await readEvent(connection);
      if (started === undefined) throw new AppError("internal", "the daemon names no process");
      this.sandboxId = started.sandbox_id;
      return { ...first, started, connection };
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /** @returns whether the sandbox was paused @throws AppError if its processes have ended */
  async #awaitResume(): Promise<boolean> {
    const { client, clock } = this.#deps;
    const call = { params: { id: this.sandboxId }, query: { timeout_s: 0 }, signal: this.#signal };
    for (let wasPaused = false; ; wasPaused = true) {
      const sandbox = await client
        .call("GET /v1/sandboxes/{id}/wait", call)
        .catch((error: unknown) => {
          if (isAppError(error, "sandbox_not_found")) throw this.#toEndError("it was deleted");
          if (!mayPass(error)) throw error;
        });
      if (sandbox === undefined) return wasPaused;
      const { status, end, pause_mode } = sandbox;
      if (status === "STOPPED" || status === "DELETED")
        throw this.#toEndError(end === undefined ? `it is ${status}` : endText(end));
      if (status !== "PAUSED") return wasPaused;
      if (pause_mode === "filesystem") throw this.#toEndError("it was paused without its memory");
      await clock.sleep(PAUSE_CHECK_MS, call);
    }
  }

  #toEndError(why: string): AppError {
    const text = `sandbox ${this.sandboxId} has ended before its command: ${why}`;
    return new AppError("sandbox_unavailable", text);
  }

  /** Clients that have failed together must not return together. */
  #pause(attempt: number): Promise<void> {
    const ms = Math.ceil(backoffMs(RETRY, attempt));
    return this.#deps.clock.sleep(ms + randomInt(ms), { signal: this.#signal });
  }
}
