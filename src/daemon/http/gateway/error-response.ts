/**
 * Error responses for sandboxes and ports that can't be reached. E2B's clients search the messages
 * for "was not found" and "port is not open".
 */
import type { ServerResponse } from "node:http";
import { errorText, isAppError } from "../../../domain/index.ts";
import { headersTooLargeText } from "../kit/header-limits.ts";
import type { Target } from "./target.ts";

interface GatewayError {
  readonly status: number;
  readonly message: string;
}

/** Errors that concern the caller, not the sandbox. */
const CALLER_ERROR_STATUS: Readonly<Record<string, number>> = {
  unauthorized: 401,
  forbidden: 403,
  project_suspended: 403,
  too_many_requests: 429,
};

const GONE = new Set(["sandbox_not_found", "wrong_status"]);

/** Errors of Node.js's HTTP parser have codes that begin with `HPE_`, and a reason. */
function describeBadResponse(error: unknown): string {
  const { code, reason } = (error ?? {}) as { code?: unknown; reason?: unknown };
  if (code === "HPE_HEADER_OVERFLOW") return headersTooLargeText("the port's response");
  if (String(code).startsWith("HPE_")) {
    return `The port's response is not valid HTTP: ${String(reason ?? code)}`;
  }
  return "The port closed the connection without a response";
}

function toGatewayError(error: unknown): GatewayError {
  const ofCaller = isAppError(error) ? CALLER_ERROR_STATUS[error.code] : undefined;
  if (ofCaller !== undefined) return { status: ofCaller, message: errorText(error) };
  if (isAppError(error) && GONE.has(error.code)) {
    return { status: 502, message: "The sandbox was not found" };
  }
  if (isAppError(error, "port_closed")) {
    return { status: 502, message: "The sandbox is running but port is not open" };
  }
  if (!isAppError(error)) return { status: 502, message: describeBadResponse(error) };
  return { status: 503, message: `The sandbox cannot be reached: ${errorText(error)}` };
}

export function sendError(response: ServerResponse, error: unknown, target: Target): void {
  if (response.headersSent) return void response.destroy();
  const { status, message } = toGatewayError(error);
  const { sandboxId, port } = target;
  const isOpen = isAppError(error, "port_closed");
  const body = { sandboxId, message, ...(isOpen ? { port } : {}), code: status };
  response.writeHead(status, { "content-type": "application/json" });
  response.end(JSON.stringify(body));
}
