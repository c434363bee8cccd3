/**
 * Manages sign-ins on the status page. A token is only compared, never stored. The browser gets a
 * random secret, of which the daemon keeps a hash until it stops, for at most twelve hours and only
 * as long as the token is valid.
 */
import { createHash } from "node:crypto";
import {
  LIMITS,
  type Caller,
  type Clock,
  type Random,
  type SignIns,
} from "../../../domain/index.ts";
import { createTokenCheck, isOpen, assertNotSuspended } from "../kit/callers.ts";
import type { AuthConfig } from "../kit/ports.ts";

interface PageSession {
  readonly caller: Caller;
  /** Hash of the token. */
  readonly token: string;
  /** On the monotonic clock, so that setting the host's clock has no effect. */
  readonly endsAt: number;
}

const sha256 = (text: string): string => createHash("sha256").update(text).digest("hex");
const tokenName = ({ actor }: Caller): string => actor.replace(/^token:/, "");

export function createPageSessions(deps: {
  readonly auth: AuthConfig;
  readonly clock: Clock;
  readonly random: Random;
}): SignIns {
  const { auth, clock, random } = deps;
  const check = createTokenCheck(auth, clock);
  const sessions = new Map<string, PageSession>();
  const findCaller = (secret: string): Caller | undefined => {
    const session = sessions.get(sha256(secret));
    if (session === undefined || session.endsAt <= clock.monotonic()) return undefined;
    return check.renewed(session.caller, session.token);
  };
  /** Drops ended sessions, and the token's oldest above the limit: never those of other tokens. */
  const trim = (token: string): void => {
    let kept = 0;
    for (const [key, session] of [...sessions].reverse()) {
      const isSurplus = session.token === token && ++kept > LIMITS.pageSessions;
      if (isSurplus || session.endsAt <= clock.monotonic()) sessions.delete(key);
    }
  };
  return {
    get required() {
      return !isOpen(auth);
    },
    signIn(given, from) {
      const token = given.trim();
      const caller = check.identify(token, from);
      assertNotSuspended(auth, caller);
      const secret = Buffer.from(random.bytes(32)).toString("hex");
      const endsAt = clock.monotonic() + LIMITS.pageSessionMs;
      sessions.set(sha256(secret), { caller, token: sha256(token), endsAt });
      trim(sha256(token));
      return { secret, name: tokenName(caller) };
    },
    findCaller,
    signOut(secret) {
      sessions.delete(sha256(secret));
    },
  };
}
