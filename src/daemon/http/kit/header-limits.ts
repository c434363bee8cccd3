/** Limits of HTTP headers, and the response to a request that exceeds them. */
import { STATUS_CODES, type Server } from "node:http";
import type { Duplex } from "node:stream";
import { LIMITS } from "../../../domain/index.ts";

/** For clients and the ports of guests. The request line and the usual fields come on top. */
export const MAX_HEADER_BYTES = LIMITS.headerBytes + 4 * 1024;
/** For members, which add fields of their own to what they have accepted. */
export const MAX_MEMBER_HEADER_BYTES = 2 * MAX_HEADER_BYTES;

export const headersTooLargeText = (subject: string): string =>
  `The headers of ${subject} are larger than ${LIMITS.headerBytes / 1024} KiB`;

/** The target of the request is not known, so this has the fields that all kinds of client read. */
export const HEADERS_TOO_LARGE = {
  status: 431,
  body: JSON.stringify({
    code: 431,
    message: headersTooLargeText("the request"),
    detail: headersTooLargeText("the request"),
  }),
} as const;

/** The statuses that Node.js gives, unless a listener takes its place. */
const STATUS_OF_ERROR: Readonly<Record<string, number>> = {
  HPE_HEADER_OVERFLOW: HEADERS_TOO_LARGE.status,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: 413,
  ERR_HTTP_REQUEST_TIMEOUT: 408,
};

function rejectRequest({ code = "" }: NodeJS.ErrnoException, socket: Duplex): void {
  // The only place where Node.js shows that a response has begun on the connection.
  const { _httpMessage: response } = socket as { _httpMessage?: { headersSent: boolean } | null };
  if (socket.writable && response?.headersSent !== true) {
    const status = STATUS_OF_ERROR[code] ?? 400;
    const body = status === HEADERS_TOO_LARGE.status ? HEADERS_TOO_LARGE.body : "";
    const type = body === "" ? [] : ["Content-Type: application/json"];
    const head = [`HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}`, "Connection: close", ...type];
    socket.write([...head, `Content-Length: ${body.length}`, "", body].join("\r\n"));
  }
  socket.destroy();
}

/** Makes the server's `maxHeaderSize` the only limit of headers, and names it in the response. */
export function limitHeadersBySize(server: Server): Server {
  // By default, the fields after the first thousand are dropped without an error.
  server.maxHeadersCount = 0;
  return server.on("clientError", rejectRequest);
}
