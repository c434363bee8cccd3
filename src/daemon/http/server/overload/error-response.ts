/**
 * Rejects a request in the error form of its API. It bypasses the application, because rejecting a
 * request has to cost much less than serving it.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { AppError, OVERLOADED } from "../../../../domain/index.ts";
import { API_HEADERS } from "../../kit/response.ts";
import { toRetCode } from "../../cube/codes.ts";
import { isCubePath } from "../../cube/envelope.ts";
import { isE2bPath } from "../../e2b/e2b.ts";
import { toE2bError } from "../../e2b/error-response.ts";
import { single } from "../../gateway/target.ts";
import { hostName } from "../../kit/shared-address.ts";
import { createSandboxDomains } from "../../middleware/host.ts";
import { chooseRequestId } from "../../middleware/common-headers.ts";
import type { AppDeps } from "../../kit/ports.ts";

const message = "the node is overloaded and has not started this request: try again in a second";
const error = new AppError("too_many_requests", message, { meta: { reason: OVERLOADED } });
const ret = { ret_code: toRetCode(error), ret_msg: message, error_code: error.code };
const [beforeId = "", afterId = ""] = JSON.stringify(error.toProblem("ID")).split('"ID"');

interface Form {
  readonly headers?: Readonly<Record<string, string>>;
  body(requestId: string): string;
}

const FORMS = {
  problem: {
    headers: { "content-type": "application/problem+json" },
    body: (id) => `${beforeId}${JSON.stringify(id)}${afterId}`,
  },
  e2b: { headers: { "should-retry": "true" }, body: () => JSON.stringify(toE2bError(error)) },
  connect: { body: () => JSON.stringify({ code: "resource_exhausted", message }) },
  cube: { body: (requestID) => JSON.stringify({ requestID, ret }) },
  page: { headers: { "content-type": "text/plain; charset=utf-8" }, body: () => `${message}\n` },
} satisfies Record<string, Form>;

/** Names and values in one list, which is the cheapest form for Node.js. */
const HEADERS = new Map(
  Object.values<Form>(FORMS).map((form) => [
    form,
    Object.entries({ ...API_HEADERS, ...form.headers, "retry-after": "1" }).flat(),
  ]),
);

export interface Arrival {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly path: string;
  /** The request is for a port of a sandbox, so its path means nothing here. */
  readonly isForPort: boolean;
}

export function createReject({ allowedHosts, random }: Pick<AppDeps, "allowedHosts" | "random">) {
  const domains = createSandboxDomains(allowedHosts);
  const chooseForm = ({ request: { headers }, path, isForPort }: Arrival): Form => {
    if (isForPort) return "connect-protocol-version" in headers ? FORMS.connect : FORMS.e2b;
    if (isE2bPath(path) || domains.isApi(hostName(headers.host ?? ""))) return FORMS.e2b;
    if (isCubePath(path)) return FORMS.cube;
    return /^\/(?:ui(?:\/|$)|$)/.test(path) ? FORMS.page : FORMS.problem;
  };
  return (arrival: Arrival): void => {
    const form = chooseForm(arrival);
    const id = chooseRequestId(single(arrival.request.headers["x-request-id"]), random);
    const body = form.body(id);
    const own = ["content-length", String(Buffer.byteLength(body)), "x-request-id", id];
    arrival.response.writeHead(error.row.status, own.concat(HEADERS.get(form) ?? []));
    arrival.response.end(body);
  };
}
