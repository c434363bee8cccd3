import type { IncomingHttpHeaders } from "node:http";
import { expect, test } from "vitest";
import { createOtherSiteCheck } from "../../../../../src/daemon/http/gateway/admission.ts";

const isFromOtherSite = createOtherSiteCheck(["node.example", "*.boxes.example"]);
const HOST = "8888-work.sandbox.localhost:7330";
const OTHER = "https://other.example";
const OTHER_PORT = "http://3000-work.sandbox.localhost:7330";
const OTHER_SANDBOX = "http://3000-guest.sandbox.localhost:7330";

const from = (site: string, mode: string, dest = "empty") => ({
  "sec-fetch-site": site,
  "sec-fetch-mode": mode,
  "sec-fetch-dest": dest,
});
const link = from("cross-site", "navigate", "document");

type Case = [what: string, headers: IncomingHttpHeaders, method?: string];
const check = ([, headers, method = "GET"]: Case): boolean =>
  isFromOtherSite(
    { method, headers: { host: HOST, ...headers } },
    { sandboxId: "work", port: 8888 },
  );

test.each<Case>([
  ["a program's request", {}, "POST"],
  ["a program's request by headers", { host: "127.0.0.1:7330" }],
  ["a request below a domain of sandboxes", { host: "8888-work.boxes.example" }],
  ["a request below the daemon's name", { host: "8888-work.node.example" }],
  ["a typed address", from("none", "navigate", "document")],
  ["a link of any page", { ...link, referer: OTHER }],
  ["a form of the port's own page", { ...from("same-origin", "navigate"), origin: "null" }, "POST"],
  ["a WebSocket of the port's own page", { origin: `http://${HOST}` }],
  ["a call from another port of the sandbox", { ...from("same-site", "cors"), origin: OTHER_PORT }],
  ["an image in another port's page", { ...from("same-site", "no-cors"), referer: OTHER_PORT }],
])("%s is the user's own", (...row) => {
  expect(check(row)).toBe(false);
});

test.each<Case>([
  ["a form", { ...link, origin: OTHER }, "POST"],
  ["a change without an origin", from("cross-site", "no-cors"), "POST"],
  ["a script's read", { ...from("cross-site", "cors"), origin: OTHER }],
  ["an included script", from("cross-site", "no-cors", "script")],
  ["a frame", from("cross-site", "navigate", "iframe")],
  ["a WebSocket", { origin: OTHER }],
  ["a WebSocket of a page without an origin", { origin: "null" }],
  ["a call of another sandbox's page", { ...from("same-site", "cors"), origin: OTHER_SANDBOX }],
  ["an image in such a page", { ...from("same-site", "no-cors"), referer: OTHER_SANDBOX }],
  ["a call of a page with a similar name", { origin: "http://3000-work.other.example:7330" }],
  ["a call of another local server's page", { origin: "http://8888-work.sandbox.localhost:80" }],
  ["a request to a rebound name", { host: "8888-work.other.example:7330" }],
  ["a request to a rebound name, by headers", { host: "other.example:7330" }],
  [
    "another sandbox's request to its own origin, by headers",
    { ...from("same-origin", "cors"), host: new URL(OTHER_SANDBOX).host },
  ],
])("%s comes from another site", (...row) => {
  expect(check(row)).toBe(true);
});
