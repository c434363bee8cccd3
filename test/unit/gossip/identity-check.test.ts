import { expect, test } from "vitest";
import { suspendUntilVerified } from "../../../src/gossip/identity-check.ts";
import type { OpenedRegisters } from "../../../src/gossip/registers/registers.ts";
import { MemberNet } from "../../support/members.ts";

test("a node that may be a copy neither votes nor writes until a member responds", async () => {
  const net = new MemberNet();
  const { cluster } = await net.found("a");
  let isVerified = false;
  const { registers, identity, suspend } = suspendUntilVerified(
    cluster.registers as OpenedRegisters,
    {
      isVerified: () => isVerified,
      markVerified: async () => void (isVerified = true),
    },
  );
  suspend();
  const write = () =>
    net.run(
      registers.update("session", "s1", () => ({
        node_id: "s1",
        incarnation: 1,
        beat: 0,
        term_ms: 1_000,
        ended: false,
      })),
    );
  await expect(write()).rejects.toMatchObject({
    code: "no_quorum",
    message: expect.stringContaining("another daemon may run") as string,
  });
  expect(cluster.voteGate.isOpen).toBe(false);
  await identity.markVerified();
  expect(cluster.voteGate.isOpen).toBe(true);
  expect(await write()).toMatchObject({ id: "s1" });
  await net.stop();
});
