/** Turns failed connections and error responses into AppErrors. */
import { AppError, errorText, isAppError, isErrorCode, LIMITS } from "../../domain/core.ts";
import { AUTHORITY_ERRORS, errorCode } from "../../system/tls-failures.ts";
import { startCommand, REMOTE_HINT } from "./start-hint.ts";

interface Target {
  readonly name: string;
  readonly socketPath?: string;
  readonly dataDir: string;
}

/** A proxy responds with these statuses when it gets no response from the daemon. */
export const isGatewayStatus = (status: number): boolean => status >= 502 && status <= 504;

export function unreachable(
  target: Target,
  cause: unknown,
  signal: AbortSignal | undefined,
): Error {
  if (isAppError(cause) || (signal?.aborted === true && cause instanceof Error)) return cause;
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

/** For a response that is not the daemon's problem document. */
function foreignError({ name }: Target, status: number): AppError {
  if (isGatewayStatus(status)) {
    const text = `no daemon responds behind the proxy at ${name}, which returned ${status}`;
    const hint = "check that the daemon runs, and the proxy's upstream address and timeouts";
    return new AppError("daemon_unreachable", text, { meta: { hint } });
  }
  if (status === 413) {
    const hint = "remove the proxy's limit; for nginx, set client_max_body_size 0";
    const text = `the proxy at ${name} refuses a request of this size`;
    return new AppError("payload_too_large", text, { meta: { hint } });
  }
  if (status === 431) {
    const text = `the request's URL with its headers is too large for ${name}, whose limit is ${LIMITS.headerBytes / 1024} KiB unless a proxy has a lower one`;
    return new AppError("invalid_request", text, {
      meta: { hint: "use shorter names, or fewer filters" },
    });
  }
  return new AppError("internal", `the server returned ${status} without a known error code`, {
    meta: { hint: "another service may listen there: check --server" },
  });
}

export function problemError(target: Target, status: number, body: string): AppError {
  let value: Record<string, unknown> = {};
  try {
    value = (JSON.parse(body) as Record<string, unknown> | null) ?? {};
  } catch {
    // The body is not JSON: the status is all that is known.
  }
  const { code, detail, type, title, instance, retryable, status: _status, ...meta } = value;
  if (typeof code !== "string" || !isErrorCode(code)) return foreignError(target, status);
  const message = typeof detail === "string" ? detail : undefined;
  const request = typeof instance === "string" ? { request_id: instance } : {};
  return new AppError(code, message, { meta: { ...meta, ...request } });
}
