import type { IncomingMessage } from "node:http";

/** Whether a body follows the head of an HTTP/1.1 request. */
export const announcesBody = ({ headers }: IncomingMessage): boolean =>
  (headers["content-length"] ?? "0") !== "0" || headers["transfer-encoding"] !== undefined;
