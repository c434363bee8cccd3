import { expect, test } from "vitest";
import { LIMITS } from "../../../../src/domain/index.ts";
import { keptTokens } from "../../../../src/gossip/members/admit.ts";

const createToken = (token_id: string, expiresMs: number, more = {}) => {
  const expires_at = new Date(expiresMs).toISOString();
  const token = { token_id, secret_sha256: "", created_at: "", expires_at, uses_left: 0, ...more };
  return [token_id, token] as const;
};

test("internal tokens stay until they expire, and displace none of an operator's", () => {
  const internal = Array.from({ length: LIMITS.deadJoinTokensKept }, (_, index) =>
    createToken(`internal-${index}`, 3_000, { internal: true }),
  );
  const tokens = Object.fromEntries([createToken("operator's", 1_000), ...internal]);
  expect(keptTokens(tokens, 2_000)).toEqual(tokens);
  expect(Object.keys(keptTokens(tokens, 3_000))).toEqual(["operator's"]);
});
