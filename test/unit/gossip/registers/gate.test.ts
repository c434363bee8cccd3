import { expect, test } from "vitest";
import { MemberNet } from "../../../support/members.ts";

test("a node that must be compared first votes after another voter has responded", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  const b = await net.join(a, "b");
  await net.until("b to vote", () => a.config().voters.nodes.length === 2);
  await net.halt(b);
  net.down.add("pa");
  const again = await net.host("b", b.database);
  const gate = again.cluster.voteGate;
  gate.closeUntilCompared("the folder was moved");
  net.down.delete("pb");
  await net.start(again);
  await net.line.run(10_000);
  expect(gate.reasons()).toEqual(["the folder was moved"]);
  net.down.delete("pa");
  await net.until("the gate to open", () => gate.isOpen);
  await net.stop();
});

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
  const release = [gate.close("the folder was moved"), gate.close("it is looked at")];
  await expect(write("meanwhile")).rejects.toMatchObject({ code: "no_quorum" });
  release[0]?.();
  expect(gate.reasons()).toEqual(["it is looked at"]);
  const written = write("soon");
  release[1]?.();
  expect(await written).toMatchObject({ id: "soon" });
  await net.stop();
});
