/**
 * Identifies callers by their token. Wrong tokens are counted by address. Several callers may share
 * an address, so the count never blocks a right token that the daemon has made: those are random,
 * and too long to be guessed. It protects a short token of `api_token_file`, which a person may
 * have chosen.
 */
import { createHash, timingSafeEqual } from "node:crypto";
import {
  AppError,
  LIMITS,
  accessTokenState,
  projectField,
  type AccessToken,
  type Caller,
  type Clock,
  suspendedError,
  type Owned,
} from "../../../domain/index.ts";
import type { AuthConfig, Peer } from "./ports.ts";

const WINDOW_MS = 60_000;
/** Behind a load balancer all callers have one address, and any of them could block the token. */
const UNGUESSABLE_CHARACTERS = 32;

export const SOCKET_USER: Caller = { actor: "anonymous", role: "admin" };
const STRANGER: Caller = { actor: "anonymous" };

export const sha256 = (text: string): Buffer => createHash("sha256").update(text).digest();

/** Deletes the oldest entries above the maximum. A Map keeps its entries in order. */
export function bound(map: Map<string, unknown>, max: number): void {
  for (const oldest of map.keys()) {
    if (map.size <= max) return;
    map.delete(oldest);
  }
}

/** True while no token exists. The users of the Unix socket then need none over TCP either. */
export const isOpen = ({ tokens, issued }: AuthConfig): boolean =>
  tokens.length === 0 && issued?.isRequired() !== true;

export const isSuspended = ({ issued }: AuthConfig, { project }: Owned): boolean =>
  project !== undefined && issued?.isSuspended?.(project) === true;

/** @throws AppError project_suspended */
export function assertNotSuspended(auth: AuthConfig, owned: Owned): void {
  if (isSuspended(auth, owned)) throw suspendedError(owned.project);
}

/** The refusal of a caller who has shown no token. */
export function needsTokenError(auth: AuthConfig): AppError {
  if (!isOpen(auth)) {
    const hint = "send Authorization: Bearer TOKEN, or use the unix socket";
    return new AppError("unauthorized", "requests over TCP need a bearer token", {
      meta: { hint },
    });
  }
  const hint =
    "run as the daemon's user, join the group of its socket, " +
    "or ask the operator for a token of `templatecenter token create`; " +
    "a kernel without the module tcp_diag names no user, so everybody needs a token there";
  const text = "without a token, the daemon admits only users of its host who may open its socket";
  return new AppError("unauthorized", text, { meta: { hint } });
}

const tokenCaller = ({ name, token_id, role, project, templates }: AccessToken): Caller => ({
  actor: `token:${name}`,
  role,
  token_id,
  ...projectField({ project }),
  ...(templates === undefined ? {} : { templates }),
});

/** Counts wrong tokens by address. An address that guesses has to wait. */
export interface GuessLimit {
  /**
   * @param secret is let through if it was right before from there, while somebody else guesses
   * @throws AppError too_many_requests
   */
  assertMayTry(from: string, secret: Buffer): void;
  right(from: string, secret: Buffer): void;
  /** @throws AppError too_many_requests, without counting, while the address has to wait */
  wrong(from: string): void;
}

export function createGuessLimit(clock: Pick<Clock, "monotonic">): GuessLimit {
  /** By address: times of wrong tokens within the window. */
  const wrong = new Map<string, number[]>();
  const seen = new Map<string, true>();
  const recent = (from: string): number[] =>
    (wrong.get(from) ?? []).filter((at) => clock.monotonic() - at < WINDOW_MS);
  const guessKey = (from: string, secret: Buffer) => `${from} ${secret.toString("hex")}`;
  const assertNotGuessing = (from: string): void => {
    const before = recent(from);
    const [oldest] = before;
    if (before.length < LIMITS.wrongTokensPerMinute || oldest === undefined) return;
    const seconds = Math.ceil((oldest + WINDOW_MS - clock.monotonic()) / 1_000);
    throw new AppError(
      "too_many_requests",
      `too many wrong tokens from this address; try again in ${seconds} s`,
      { meta: { retry_after_s: seconds } },
    );
  };
  return {
    assertMayTry(from, secret) {
      if (!seen.has(guessKey(from, secret))) assertNotGuessing(from);
    },
    right(from, secret) {
      seen.set(guessKey(from, secret), true);
      bound(seen, LIMITS.pageSessions);
    },
    wrong(from) {
      assertNotGuessing(from);
      const before = recent(from);
      wrong.delete(from);
      wrong.set(from, [...before, clock.monotonic()]);
      bound(wrong, LIMITS.pageSessions);
    },
  };
}

export interface TokenCheck {
  /** @throws AppError unauthorized, too_many_requests while the address has to wait */
  identify(token: string, from: string): Caller;
  /**
   * Checks again a caller that was identified before. Undefined once its token has expired, or was
   * revoked or replaced, and while its project is suspended.
   */
  renewed(caller: Caller, sha256: string): Caller | undefined;
}

/** @throws AppError unauthorized */
function assertValid(token: AccessToken, now: number): void {
  const state = accessTokenState(token, now);
  if (state === "active") return;
  const how = state === "revoked" ? "was revoked" : "expired";
  const when = (token.revoked_at ?? token.expires_at ?? "").replace(/\.\d+Z$/, "Z");
  throw new AppError("unauthorized", `the token ${token.name} ${how} on ${when}`);
}

export function createTokenCheck(
  auth: AuthConfig,
  clock: Pick<Clock, "monotonic" | "now">,
): TokenCheck {
  const guesses = createGuessLimit(clock);

  /** Reads the list at each request, because it changes with its file. */
  const findConfigured = (hash: Buffer): Caller | undefined => {
    let name: string | undefined;
    for (const token of auth.tokens) {
      const known = Buffer.from(token.sha256, "hex");
      if (known.length === hash.length && timingSafeEqual(known, hash)) name ??= token.name;
    }
    return name === undefined ? undefined : { actor: `token:${name}`, role: "admin" };
  };

  const findIssued = (hash: Buffer): Caller | undefined => {
    const token = auth.issued?.find(hash.toString("hex"));
    if (token === undefined) return undefined;
    assertValid(token, clock.now());
    auth.issued?.used(token);
    return tokenCaller(token);
  };

  return {
    identify(token, from) {
      const hash = sha256(token);
      const issued = findIssued(hash);
      if (issued !== undefined) return issued;
      if (token.length < UNGUESSABLE_CHARACTERS) guesses.assertMayTry(from, hash);
      const caller = findConfigured(hash);
      if (caller === undefined) {
        guesses.wrong(from);
        throw new AppError("unauthorized", "the token is unknown");
      }
      guesses.right(from, hash);
      return caller;
    },
    renewed(caller, hash) {
      if (caller.token_id === undefined) return findConfigured(Buffer.from(hash, "hex"));
      const token = auth.issued?.find(hash);
      const isValid = token !== undefined && accessTokenState(token, clock.now()) === "active";
      return isValid && !isSuspended(auth, token) ? tokenCaller(token) : undefined;
    },
  };
}

/** The token in `Authorization: Bearer` or `X-API-Key`; blank for another kind of authorization. */
export function tokenIn(header: (name: string) => string | undefined): string | undefined {
  const authorization = header("authorization");
  const bearer = /^Bearer +(\S+) *$/i.exec(authorization ?? "")?.[1];
  return bearer ?? header("x-api-key")?.trim() ?? (authorization === undefined ? undefined : "");
}

/**
 * Identifies the callers of the Unix socket and of TCP. While no token exists, the header is
 * ignored, because E2B's clients must send some key.
 * @throws AppError project_suspended, and like `TokenCheck.identify`
 */
export const createIdentify =
  (auth: AuthConfig, check: TokenCheck) =>
  (peer: Peer, header: (name: string) => string | undefined, from: string): Caller => {
    if (peer.listener === "unix") return { actor: "socket", role: "admin" };
    if (isOpen(auth)) return peer.isSocketUser === true ? SOCKET_USER : STRANGER;
    const token = tokenIn(header);
    const caller = token === undefined ? STRANGER : check.identify(token, from);
    assertNotSuspended(auth, caller);
    return caller;
  };
