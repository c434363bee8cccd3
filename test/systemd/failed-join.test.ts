/** Compares the exit codes of daemons that cannot join with the unit's rule for restarts. */
import { createHash } from "node:crypto";
import { describe, test } from "vitest";
import { encodeJoinToken } from "../../src/gossip/members/join-token.ts";
import { expectFailedJoin } from "./shipped-unit.ts";

describe("a daemon with a join token in its configuration", () => {
  const sha256Hex = (text: string) => createHash("sha256").update(text).digest("hex");
  const tokenUntil = (expires_at: string) =>
    encodeJoinToken(
      {
        cluster_id: "c1",
        psk: "a".repeat(43),
        token_id: "t1",
        secret: "s".repeat(32),
        // No node listens at this address.
        addresses: [
          "/ip4/127.0.0.1/tcp/1/p2p/12D3KooWLZ5dYqsLCVSRLTcNzCDVkgRGxbxsuXXjRmZPnZ5QCPkS",
        ],
        expires_at,
      },
      sha256Hex,
    );

  test.each([
    { token: tokenUntil("2020-01-01T00:00:00Z"), what: "has expired", isTriedAgain: false },
    { token: tokenUntil("2999-01-01T00:00:00Z"), what: "meets nobody yet", isTriedAgain: true },
  ])("is restarted only if that can help: one that $what", expectFailedJoin);
});
