import { expect, test } from "vitest";
import { clusterView } from "../../../../../src/daemon/control/cluster/cluster-view.ts";
import type { Clock } from "../../../../../src/domain/index.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";

test("a dead member is neither in sync nor has a lag", async () => {
  const catalog = await openMemoryCatalog();
  const member = (node_id: string) => ({ node_id, peer_id: `peer-${node_id}`, addresses: [] });
  const voters = { number: 1, nodes: ["a", "b", "c"] };
  const config = {
    members: { a: member("a"), b: member("b"), c: member("c") },
    voters,
    tokens: {},
  };
  const peer = { inSync: true, comparedAt: 1_000, divergedSince: 0, lagMs: 7 };
  const isUp = (id: string) => id !== "c";
  const cluster = {
    transport: {
      peerId: "peer-a",
      addresses: () => [],
      connections: () => [],
      counters: () => ({}),
    },
    members: { self: "a", config: () => config, voters: () => voters },
    liveness: {
      isUp,
      getState: (id: string) => (isUp(id) ? "alive" : "dead"),
      since: () => 0,
      isLinkBroken: () => false,
      listBrokenLinks: () => [],
    },
    replication: {
      peers: () => [
        { nodeId: "b", ...peer },
        { nodeId: "c", ...peer },
      ],
      divergence: () => [],
    },
    registers: { status: () => ({ number: 1, active: true }) },
    warnings: { list: () => [] },
  } as never;
  const nodes = { self: "a", all: () => [], get: () => undefined } as never;
  const { members } = clusterView({
    catalog,
    cluster,
    nodes,
    clock: {} as Clock,
    coverage: () => new Map(),
  });
  expect(members.map(({ in_sync, lag_ms }) => [in_sync, lag_ms])).toEqual([
    [true, undefined],
    [true, 7],
    [null, undefined],
  ]);
  await catalog.close();
});
