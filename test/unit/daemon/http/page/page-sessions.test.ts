/**
 * Tests the sign-ins of the page: what is kept, for how long, and how fast tokens can be guessed.
 */
import { expect, test } from "vitest";
import { createPageSessions } from "../../../../../src/daemon/http/page/page-sessions.ts";
import { LIMITS, type SignIns } from "../../../../../src/domain/index.ts";
import { realRandom, tokenHash } from "../../../../support/http-app.ts";

const auth = { tokens: [{ name: "api", sha256: tokenHash("right-token-0123") }] };

function sessions(tokens = auth) {
  let now = 0;
  const clock = { now: () => 0, monotonic: () => now, sleep: async () => undefined, after };
  function after(): never {
    throw new Error("nothing here waits");
  }
  const made = createPageSessions({ auth: tokens, clock, random: realRandom });
  return { made, pass: (ms: number) => (now += ms) };
}
const nameOf = (made: SignIns, secret: string) =>
  made.findCaller(secret)?.actor.replace("token:", "");
const code = (act: () => unknown): string => {
  try {
    act();
    return "";
  } catch (error) {
    return (error as { code: string }).code;
  }
};

test("the right token opens a session with its own secret, until sign-out or expiry", () => {
  const { made, pass } = sessions();
  const { secret, name } = made.signIn(" right-token-0123\n", "10.0.0.1");
  expect([name, secret.length]).toEqual(["api", 64]);
  expect(secret).not.toContain("right");
  const other = made.signIn("right-token-0123", "10.0.0.2").secret;
  expect(other).not.toBe(secret);
  expect([nameOf(made, secret), nameOf(made, ""), nameOf(made, "f".repeat(64))]).toEqual([
    "api",
    undefined,
    undefined,
  ]);
  made.signOut(other);
  expect([nameOf(made, other), nameOf(made, secret)]).toEqual([undefined, "api"]);
  pass(LIMITS.pageSessionMs - 1);
  expect(nameOf(made, secret)).toBe("api");
  pass(1);
  expect(nameOf(made, secret)).toBeUndefined();
});

test("an address that guesses must wait, even with the right token; others need not", () => {
  const { made, pass } = sessions();
  const guess = (token: string, from = "10.0.0.1") => code(() => made.signIn(token, from));
  for (let time = 0; time < LIMITS.wrongTokensPerMinute; time += 1) {
    expect(guess(`wrong-${time}`)).toBe("unauthorized");
    pass(1_000);
  }
  expect(guess("wrong")).toBe("too_many_requests");
  expect(guess("right-token-0123")).toBe("too_many_requests");
  expect(() => made.signIn("x", "10.0.0.1")).toThrow("try again in 50 s");
  expect(guess("right-token-0123", "10.0.0.2")).toBe("");
  pass(50_000);
  expect(guess("right-token-0123")).toBe("");
});

test("the number of sessions is limited: the oldest one is dropped", () => {
  const { made } = sessions();
  const first = made.signIn("right-token-0123", "a").secret;
  let last = first;
  for (let at = 0; at < LIMITS.pageSessions; at += 1) {
    last = made.signIn("right-token-0123", "a").secret;
  }
  expect([nameOf(made, first), nameOf(made, last)]).toEqual([undefined, "api"]);
});

test("without configured tokens no sign-in is required, and none is possible", () => {
  const { made } = sessions({ tokens: [] });
  expect(made.required).toBe(false);
  expect(code(() => made.signIn("", "a"))).toBe("unauthorized");
});

test("one token's many sessions end no session of another token", () => {
  const tokens = ["one", "two"].map((name) => ({ name, sha256: tokenHash(name) }));
  const { made } = sessions({ tokens });
  const { secret } = made.signIn("one", "a");
  for (let at = 0; at <= LIMITS.pageSessions; at += 1) made.signIn("two", "a");
  expect(nameOf(made, secret)).toBe("one");
});

test("a session ends when the configured token is replaced", () => {
  const tokens = [{ name: "api", sha256: tokenHash("first") }];
  const { made } = sessions({ tokens });
  const { secret } = made.signIn("first", "a");
  tokens[0] = { name: "api", sha256: tokenHash("second") };
  expect(nameOf(made, secret)).toBeUndefined();
});
