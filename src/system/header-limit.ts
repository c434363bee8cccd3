/** Gives a body to the response with which Node.js refuses too large HTTP headers. */
import { STATUS_CODES, type Server } from "node:http";
import type { Duplex } from "node:stream";

/** The statuses that Node.js gives, unless a listener takes its place. */
const STATUS_OF_ERROR: Readonly<Record<string, number>> = {
  HPE_HEADER_OVERFLOW: 431,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: 413,
  ERR_HTTP_REQUEST_TIMEOUT: 408,
};

function rejectRequest(
  { code = "" }: NodeJS.ErrnoException,
  socket: Duplex,
  tooLarge: string,
): void {
  // The only place where Node.js shows that a response has begun on the connection.
  const { _httpMessage: response } = socket as { _httpMessage?: { headersSent: boolean } | null };
  if (socket.writable && response?.headersSent !== true) {
    const status = STATUS_OF_ERROR[code] ?? 400;
    const body = status === 431 ? tooLarge : "";
    const type = body === "" ? [] : ["Content-Type: application/json"];
    const head = [`HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}`, "Connection: close", ...type];
    socket.write([...head, `Content-Length: ${body.length}`, "", body].join("\r\n"));
  }
  socket.destroy();
}

/**
 * Makes the server's `maxHeaderSize` the only limit of headers.
 * @param tooLarge the JSON of the response, which names the limit
 */
export function explainHeaderLimit(server: Server, tooLarge: string): Server {
  // By default, the fields after the first thousand are dropped without an error.
  server.maxHeadersCount = 0;
  return server.on("clientError", (error, socket) => rejectRequest(error, socket, tooLarge));
}
