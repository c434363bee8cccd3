// Loaded into a daemon with --import. Appends each request that the daemon sends to the API on a
// caller's behalf, as the page does, to the file in TEST_PAGE_REQUESTS. It alters no request.
import { appendFileSync } from "node:fs";
import { ClientRequest } from "node:http";

const CALLER_HEADER = "x-templatecenter-caller";

function record(caller, method, path, body) {
  if (typeof caller !== "string") return;
  const { actor } = JSON.parse(Buffer.from(caller, "base64url").toString());
  const line = JSON.stringify({ actor, method, path, body: typeof body === "string" ? body : "" });
  appendFileSync(process.env.TEST_PAGE_REQUESTS, `${line}\n`);
}

// Requests to the node's own API.
class RecordedRequest extends Request {
  constructor(url, init) {
    super(url, init);
    const { pathname, search } = new URL(this.url);
    record(init?.headers?.[CALLER_HEADER], this.method, pathname + search, init?.body);
  }
}
// The type checker would take an assignment for a new declaration of `Request`.
Object.assign(globalThis, { Request: RecordedRequest });

// Requests to the node that has the object.
const { end } = ClientRequest.prototype;
ClientRequest.prototype.end = function (...parts) {
  record(this.getHeader(CALLER_HEADER), this.method, this.path, parts[0]);
  return end.apply(this, parts);
};
