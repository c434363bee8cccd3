/** A node starts with a configuration by which the member n1 is down. */
import { expect, test } from "vitest";
import type { ClusterConfig } from "../../../../src/domain/index.ts";
import { createLiveness } from "../../../../src/gossip/members/liveness.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";

const NODES = ["n0", "n1", "n2"];

function start() {
  const net = new Net();
  const n1: { down_since?: string } = { down_since: "2026-01-01T00:00:00.000Z" };
  const deps = hostDeps(net, "n0", NODES, () => ({ members: { n1 } }) as unknown as ClusterConfig);
  const listeners = new Set<() => void>();
  const onChange = (listener: () => void) => {
    listeners.add(listener);
    return () => listeners.delete(listener);
  };
  const liveness = createLiveness({ ...deps, members: { ...deps.members, onChange } });
  liveness.start();
  createLiveness(hostDeps(net, "n2", NODES)).start();
  const announce = () => listeners.forEach((listener) => listener());
  return { net, liveness, n1, announce };
}

test("the member is dead from the start, and alive once it responds", async () => {
  const { net, liveness, announce } = start();
  expect(NODES.map((node) => liveness.getState(node))).toEqual(["alive", "dead", "alive"]);
  createLiveness(hostDeps(net, "n1", NODES)).start();
  await net.line.run(3_000);
  announce();
  expect(liveness.getState("n1")).toBe("alive");
});

test("a newer configuration revives the member, but not against this node's own probes", async () => {
  const { net, liveness, n1, announce } = start();
  delete n1.down_since;
  announce();
  expect(liveness.getState("n1")).toBe("alive");
  await net.line.run(30_000);
  announce();
  expect(liveness.getState("n1")).toBe("dead");
});
