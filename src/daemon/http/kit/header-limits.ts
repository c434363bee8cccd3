/** Limits of HTTP headers, and the response to a request that exceeds them. */
import type { Server } from "node:http";
import { LIMITS } from "../../../domain/index.ts";
import { explainHeaderLimit } from "../../../system/header-limit.ts";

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

export const limitHeadersBySize = (server: Server): Server =>
  explainHeaderLimit(server, HEADERS_TOO_LARGE.body);
