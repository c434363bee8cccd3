/**
 * Identifies callers that request ports of sandboxes. The token has a header of its own: the usual
 * ones may be meant for the program in the sandbox.
 */
import type { IncomingMessage } from "node:http";
import { isAppError, type Caller, type Clock } from "../../../domain/index.ts";
import { createIdentify, createTokenCheck } from "../kit/callers.ts";
import { callerHeader, parseForwardedCaller } from "../kit/forwarded-caller.ts";
import { CALLER_HEADER, type AuthConfig, type Peer } from "../kit/ports.ts";
import { createOtherSiteCheck } from "./other-sites.ts";
import { single, type Target } from "./target.ts";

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
