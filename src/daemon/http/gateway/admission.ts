/**
 * Identifies callers that request ports of sandboxes. The token has a header of its own: the usual
 * ones may be meant for the program in the sandbox.
 */
import type { IncomingMessage } from "node:http";
import { isAppError, type Caller, type Clock } from "../../../domain/index.ts";
import { createIdentify, createTokenCheck } from "../kit/callers.ts";
import { callerHeader, parseForwardedCaller } from "../kit/forwarded-caller.ts";
import { CALLER_HEADER, type AuthConfig, type Peer } from "../kit/ports.ts";
import { single, type Target, parsePortName } from "./target.ts";
import { hostName } from "../kit/shared-address.ts";
import { createOwnNameCheck } from "../middleware/host.ts";

export const TOKEN_HEADER = "x-sandbox-token";

export interface Admitted {
  readonly caller: Caller;
  /** Address from which the caller has reached the first node. */
  readonly from: string;
  /** Describes the caller to the node that has the sandbox, which decides. */
  readonly header: string;
  /**
   * `X-API-Key` has a token of this cluster, which the sandbox must not see. CubeSandbox's Python
   * SDK sends its key with every request.
   */
  readonly hasOwnApiKey?: boolean;
}

export type Admit = (request: IncomingMessage, peer: Peer, target: Target) => Admitted;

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

/**
 * Recognizes the requests to a sandbox's port that another web site has made a browser send. The
 * browser's user may be admitted without a token, but the site is not. Another sandbox's page
 * counts as another site, because its guest controls the content.
 */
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

export function createAdmit(deps: {
  readonly auth: AuthConfig;
  readonly clock: Clock;
  readonly nodeId: string;
  readonly allowedHosts: readonly string[];
}): Admit {
  const { auth, clock, nodeId } = deps;
  const isFromOtherSite = createOtherSiteCheck(deps.allowedHosts);
  const identify = createIdentify(auth, createTokenCheck(auth, clock));
  // Limits guesses by itself, because the keys of programs in sandboxes must lock nobody out.
  const apiKeys = createTokenCheck(auth, clock);
  const isOwnKey = (key: string | undefined, from: string): boolean => {
    if (key === undefined) return false;
    try {
      apiKeys.identify(key.trim(), from);
      return true;
    } catch (error) {
      if (isAppError(error)) return false;
      throw error;
    }
  };
  /** @throws AppError unauthorized for a wrong token, too_many_requests, wire_invalid */
  return (request, { listener, isSocketUser }, target) => {
    const { headers, socket } = request;
    if (listener === "member") {
      const header = single(headers[CALLER_HEADER]) ?? "";
      const { caller, from } = parseForwardedCaller(header);
      return { caller, from, header };
    }
    const from = socket.remoteAddress ?? "unix";
    const token = single(headers[TOKEN_HEADER])?.trim();
    const peer = { listener, isSocketUser: isSocketUser && !isFromOtherSite(request, target) };
    const caller = identify(peer, (name) => (name === "x-api-key" ? token : undefined), from);
    const hasOwnApiKey = isOwnKey(single(headers["x-api-key"]), from);
    return { caller, from, header: callerHeader({ caller, from, via: nodeId }), hasOwnApiKey };
  };
}
