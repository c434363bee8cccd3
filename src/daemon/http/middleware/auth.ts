/**
 * Identifies the caller and decides whether its role is enough for the route. The unix socket is
 * protected by its file mode, and another member has checked the callers whose requests it
 * forwards.
 */
import { timingSafeEqual } from "node:crypto";
import { LRUCache } from "lru-cache";
import { AppError, isAppError, type Caller } from "../../../domain/index.ts";
import {
  SOCKET_USER,
  needsTokenError,
  sha256,
  tokenIn,
  assertNotSuspended,
} from "../kit/callers.ts";
import { findMissingRole, routePolicy } from "../kit/route-table.ts";
import { type TokenCipher, callerAddress, toPeer } from "../kit/ports.ts";
import type { AppContext, AppDeps, AuthConfig, Peer } from "../kit/ports.ts";
import { forwardedCaller } from "../kit/forwarded-caller.ts";
import { readVolumeToken } from "../kit/volume-tokens.ts";

export type Identify = (
  peer: Peer,
  header: (name: string) => string | undefined,
  from: string,
) => Caller;

/** Compares in constant time. */
export const equalSecrets = (a: string, b: string): boolean =>
  timingSafeEqual(sha256(a), sha256(b));

/** @throws AppError unauthorized without a token, forbidden with one whose role is too small */
function assertRole(c: AppContext, auth: AuthConfig, caller: Caller): void {
  const need = findMissingRole(caller, routePolicy(c));
  if (need === undefined) return;
  if (caller.actor === "anonymous") throw needsTokenError(auth);
  throw new AppError(
    "forbidden",
    `this needs the role ${need}, and ${caller.actor} has the role ${caller.role ?? "none"}`,
    { meta: { role_needed: need } },
  );
}

function admit(c: AppContext, auth: AuthConfig, caller: Caller): void {
  c.set("actor", caller.actor);
  c.set("caller", caller);
  assertNotSuspended(auth, caller);
  assertRole(c, auth, caller);
}

/**
 * Sets the caller. Leaves paths below `/ui/` to the status page, which has its own sign-in.
 * @returns a promise only if a volume's token has to be decrypted
 * @throws AppError unauthorized, forbidden, project_suspended, too_many_requests
 */
function authenticate(
  c: AppContext,
  auth: AuthConfig,
  identify: Identify,
  cipher?: TokenCipher,
): Promise<void> | undefined {
  const peer = toPeer(c.env);
  const from = callerAddress(c);
  c.set("actor", "anonymous");
  c.set("from", from);
  if (c.env?.authError !== undefined) throw c.env.authError;
  const passed = peer.listener === "member" ? forwardedCaller(c) : undefined;
  if (passed !== undefined) {
    c.set("from", passed.from);
    c.set("via", passed.via);
  } else if (routePolicy(c).takesVolumeToken) {
    return readVolumeToken(c, cipher).then((header) =>
      admit(c, auth, identify(peer, header, from)),
    );
  }
  admit(c, auth, passed?.caller ?? identify(peer, (name) => c.req.header(name), from));
  return undefined;
}

const ACCESS_TOKEN = /^(?:tct|e2b)_[0-9a-f]{40}$/;
const MAX_PLACEHOLDERS = 1_000;

/**
 * Like `authenticate`, but also finds an access token that another node has just created. Only a
 * wrong token within its address's limit gets that far, so guesses cause few requests to members.
 */
export function createAuthenticate(
  { auth, tokenCipher, catchUp }: Pick<AppDeps, "auth" | "tokenCipher" | "catchUp">,
  identify: Identify,
): (c: AppContext) => Promise<void> | undefined {
  /** E2B's clients send a key even to a cluster without tokens. The members are asked once. */
  const placeholders = new LRUCache<string, true>({ max: MAX_PLACEHOLDERS });
  return (c) => {
    const token = tokenIn((name) => c.req.header(name)) ?? "";
    const attempt = () => authenticate(c, auth, identify, tokenCipher);
    if (catchUp === undefined || !ACCESS_TOKEN.test(token)) return attempt();
    try {
      const pending = attempt();
      // Until this node has the cluster's first token, it takes a project's token for the operator.
      const isIgnored = pending === undefined && c.get("caller") === SOCKET_USER;
      if (!isIgnored || placeholders.has(token)) return pending;
      return catchUp().then(async () => {
        await attempt();
        if (c.get("caller") === SOCKET_USER) placeholders.set(token, true);
      });
    } catch (error) {
      const isKnown = () => auth.issued?.find(sha256(token).toString("hex")) !== undefined;
      if (!isAppError(error, "unauthorized") || isKnown()) throw error;
      return catchUp().then(() => {
        if (!isKnown()) throw error;
        return attempt();
      });
    }
  };
}
