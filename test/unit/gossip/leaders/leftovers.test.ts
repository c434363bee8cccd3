/** Tests which records the cluster's maintenance drops and which it keeps. */
import { expect, test } from "vitest";
import {
  CLUSTER,
  CLUSTER_MAINTENANCE,
  type Entry,
  type LeaderRecord,
  type SessionRecord,
} from "../../../../src/domain/index.ts";
import { Leftovers } from "../../../../src/gossip/leaders/leftovers.ts";
import type { Registers } from "../../../../src/gossip/ports/ports.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";

const TERM_MS = 1_000;
const leader = (id: string, node: string, released = false): LeaderRecord => ({
  template_id: id,
  node_id: node,
  incarnation: 2,
  epoch: 5,
  released,
  since: "",
});
const session = (node: string, more: Partial<SessionRecord> = {}): SessionRecord => ({
  node_id: node,
  incarnation: 2,
  beat: 1,
  term_ms: TERM_MS,
  ended: false,
  ...more,
});

/** Sets up node `a` with member `b` and the given records. */
function open(records: Record<string, unknown>) {
  const held = new Map(
    Object.entries(records).map(([key, value]) => {
      const [kind = "", id = ""] = key.split("/");
      return [key, { owner: CLUSTER, kind, id, version: 1, value } as Entry];
    }),
  );
  const net = new Net();
  const { members, clock, catalog } = hostDeps(net, "a", ["a", "b"]);
  const list = (kind: string) => [...held.values()].filter((entry) => entry.kind === kind);
  const get = (_: string, kind: string, id: string) => held.get(`${kind}/${id}`);
  const registers = {
    update: async (kind: string, id: string, change: (current: unknown) => unknown) => {
      const current = held.get(`${kind}/${id}`);
      if (change(current?.value) === null) held.delete(`${kind}/${id}`);
    },
  } as unknown as Registers;
  const deps = { members, clock, registers, catalog: { ...catalog, list, get } };
  return { leftovers: new Leftovers(deps as never), net, held };
}

test("drops leaderships without template or jobs once no node can rely on them", async () => {
  const { leftovers, held } = open({
    "template/kept": {},
    "job/j": { template_id: "being-made" },
    "session/b": session("b"),
    "leader/kept": leader("kept", "b", true),
    "leader/being-made": leader("being-made", "b", true),
    "leader/held": leader("held", "b"),
    [`leader/${CLUSTER_MAINTENANCE}`]: leader(CLUSTER_MAINTENANCE, "b", true),
  });
  expect(leftovers.isAny()).toBe(false);
  held.delete("job/j");
  expect(leftovers.isAny()).toBe(true);
  await leftovers.drop();
  expect(held.has("leader/being-made")).toBe(false);
  held.set("session/b", {
    ...held.get("session/b"),
    value: session("b", { ended: true }),
  } as Entry);
  await leftovers.drop();
  expect([...held.keys()].filter((key) => key.startsWith("leader/"))).toEqual([
    "leader/kept",
    `leader/${CLUSTER_MAINTENANCE}`,
  ]);
  expect(leftovers.isAny()).toBe(false);
});

test("drops the session of a removed node when it has been silent for its term", async () => {
  const { leftovers, net, held } = open({
    "session/b": session("b"),
    "session/gone": session("gone"),
    "leader/t": leader("t", "gone"),
  });
  expect(leftovers.isAny()).toBe(false);
  await net.line.run(TERM_MS - 1);
  held.set("session/gone", {
    ...held.get("session/gone"),
    value: session("gone", { beat: 2 }),
  } as Entry);
  expect(leftovers.isAny()).toBe(false);
  await net.line.run(TERM_MS - 1);
  expect(leftovers.isAny()).toBe(false);
  await net.line.run(1);
  expect(leftovers.isAny()).toBe(true);
  await leftovers.drop();
  expect([...held.keys()]).toEqual(["session/b", "leader/t"]);
  await leftovers.drop();
  expect([...held.keys()]).toEqual(["session/b"]);
});
