import { expect, test } from "vitest";
import { MemberNet } from "../../../support/members.ts";

test("a node does not vote until every hold on its gate is released", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  const b = await net.join(a, "b");
  await net.until("b to vote", () => a.config().voters.nodes.length === 2);
  const write = (id: string) =>
    net.run(
      a.cluster.registers.update("session", id, () => ({
        node_id: id,
        incarnation: 1,
        beat: 0,
        term_ms: 1_000,
        ended: false,
      })),
    );
  await write("before");
  const gate = b.cluster.voteGate;
  const release = [gate.close(), gate.close()];
  await expect(write("meanwhile")).rejects.toMatchObject({ code: "no_quorum" });
  release[0]?.();
  expect(gate.isOpen).toBe(false);
  const written = write("soon");
  release[1]?.();
  expect(await written).toMatchObject({ id: "soon" });
  await net.stop();
});
