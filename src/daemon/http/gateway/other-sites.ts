/**
 * Recognizes the requests to a sandbox's port that another web site has made a browser send. The
 * browser's user may be admitted without a token, but the site is not. Another sandbox's page counts
 * as another site, because its guest controls the content.
 */
import type { IncomingMessage } from "node:http";
import { hostName } from "../kit/host-name.ts";
import { createOwnNameCheck } from "../middleware/host.ts";
import { parsePortName, type Target } from "./target.ts";

type Request = Pick<IncomingMessage, "method" | "headers">;

const withoutGuestPort = (host: string): string => host.toLowerCase().replace(/^\d+-/, "-");

/** The ports of a sandbox form one site, so that its front end can call its back end. */
const isPageOfSandbox = (page: string, host: string): boolean =>
  URL.canParse(page) && withoutGuestPort(new URL(page).host) === withoutGuestPort(host);

/** The user follows a link, as from the status page. The linking page cannot read the response. */
const isLink = ({ method, headers }: Request): boolean =>
  method === "GET" &&
  headers["sec-fetch-mode"] === "navigate" &&
  headers["sec-fetch-dest"] === "document";

function isFromOtherPage(request: Request): boolean {
  const { host = "", origin, referer = "", "sec-fetch-site": site = "none" } = request.headers;
  if (site === "same-origin") return false;
  if (origin !== undefined) return !isPageOfSandbox(origin, host);
  return site !== "none" && !isLink(request) && !isPageOfSandbox(referer, host);
}

export function createOtherSiteCheck(allowedHosts: readonly string[]) {
  const isOwnName = createOwnNameCheck(allowedHosts);
  /** A site can let its own name resolve to this host, and so seem to be the sandbox's origin. */
  const isOtherName = (name: string, { sandboxId }: Target): boolean => {
    const named = parsePortName(name);
    if (named === undefined || allowedHosts.includes(name)) return !isOwnName(name);
    // With headers, a sandbox's page could address another sandbox.
    return named.sandboxId !== sandboxId || !isOwnName(name.slice(name.indexOf(".") + 1));
  };
  return (request: Request, target: Target): boolean =>
    isOtherName(hostName(request.headers.host ?? ""), target) || isFromOtherPage(request);
}
