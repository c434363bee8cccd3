/**
 * Tests that other voters learn of a voter's start, by which they recognise an older copy of it.
 */
import { expect, test } from "vitest";
import type { VoterConfig } from "../../../../src/domain/index.ts";
import { Comparing } from "../../../../src/gossip/registers/comparing.ts";
import { VoteGate } from "../../../../src/gossip/registers/gate.ts";
import { Incarnations, type Incarnation } from "../../../../src/gossip/registers/incarnations.ts";
import { MemberNet } from "../../../support/members.ts";

test("a start is soon reported to a voter that was compared before it was durable", async () => {
  const net = new MemberNet();
  const { catalog, clock, log, config } = await net.found("a");
  const voters: VoterConfig = { ...config().voters, nodes: ["a", "b"] };
  const reported: (Incarnation | undefined)[] = [];
  const never = () => () => undefined;
  const comparing = new Comparing({
    clock,
    log,
    gate: new VoteGate(clock),
    incarnations: new Incarnations(catalog, clock, "new"),
    members: { self: "a", findPeer: () => "pb", findNode: () => "b", onChange: never },
    transport: { onConnection: never },
    isUp: () => true,
    restored: () => [],
    voters: () => voters,
    onForgotten: () => undefined,
    async request(_voter, { life }) {
      reported.push(life);
      await clock.sleep(200);
      return { v: 1, served: false };
    },
  });
  comparing.start();
  comparing.again();
  for (let ms = 0; ms < 5_000; ms += 50) await net.line.run(50);
  comparing.stop();
  await net.stop();
  expect(reported).toEqual([undefined, ["new", 1]]);
});
