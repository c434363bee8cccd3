import { expect, test } from "vitest";
import {
  createReadiness,
  type ReadinessDeps,
} from "../../../../../src/daemon/control/cluster/readiness.ts";

const ALL = ["a", "b", "c"];

/** The node `a` of a cluster in which all is well. */
function openNode() {
  const state = {
    members: ALL,
    voters: ALL,
    up: ALL,
    connected: ALL,
    compared: ALL,
    cutOff: [] as string[],
    isActive: true,
    isOpen: true,
    warnings: [] as { code: string; node_id: string; detail?: string }[],
    unresumed: [] as string[],
  };
  const cluster = {
    members: {
      self: "a",
      findPeer: (nodeId: string) => nodeId,
      config: () => ({
        members: Object.fromEntries(state.members.map((id) => [id, { node_id: id }])),
        voters: { number: 3, nodes: state.voters },
      }),
    },
    liveness: {
      isUp: (nodeId: string) => state.up.includes(nodeId),
      isLinkBroken: (nodeId: string) => state.cutOff.includes(nodeId),
    },
    listVoterCandidates: () =>
      state.members.map((nodeId) => ({
        nodeId,
        isUp: state.up.includes(nodeId),
        isDrained: false,
      })),
    transport: { connections: () => state.connected },
    replication: {
      peers: () =>
        ["b", "c"].map((nodeId) => ({ nodeId, comparedAt: +state.compared.includes(nodeId) })),
    },
    registers: { status: () => ({ number: 3, active: state.isActive }) },
    voteGate: {
      get isOpen() {
        return state.isOpen;
      },
    },
    warnings: { list: () => state.warnings },
  } as unknown as ReadinessDeps["cluster"];
  const formation = { hasLeft: false, waitingFor: () => undefined };
  const check = createReadiness({ cluster, formation, listUnresumed: () => state.unresumed });
  const failing = () => check().flatMap(({ ok, detail }) => (ok ? [] : detail));
  return { state, failing };
}

type Change = Partial<ReturnType<typeof openNode>["state"]>;

test.each<[Change, string]>([
  [{ connected: [] }, "waits for a quorum: no connection to b, c"],
  [{ compared: ["b"] }, "fetches the changes of c"],
  [{ isActive: false }, "does not vote yet: it reads the voters' state"],
  [{ isOpen: false }, "does not vote yet: the members have not confirmed it"],
  [{ warnings: [{ code: "voter_restored", node_id: "a", detail: "restored" }] }, "restored"],
  [{ voters: ["b", "c"] }, "is about to become a voter"],
  [{ voters: ["b"] }, "is about to become a voter"],
  [{ voters: ["c"] }, "is about to become a voter"],
  [
    { members: [...ALL, "d"], voters: ["b", "c", "d"] },
    "waits for the replacement of dead voters: d",
  ],
  [{ unresumed: ["sb-1", "sb-2"] }, "resumes sb-1 and 1 more after the shutdown"],
])("%j keeps a node from becoming ready, but not from staying so", (change, detail) => {
  const starting = openNode();
  Object.assign(starting.state, change);
  expect(starting.failing()).toEqual([detail]);
  const running = openNode();
  expect(running.failing()).toEqual([]);
  Object.assign(running.state, change);
  expect(running.failing()).toEqual([]);
});

test.each<Change>([
  { up: ["a", "b"], connected: ["b"], compared: ["b"] },
  { members: [...ALL, "d"], voters: ["b", "c", "d"], up: [...ALL, "d"] },
  { connected: ["b"], compared: ["b"], cutOff: ["c"] },
  { members: ["a"], voters: ["a"], connected: [], compared: [] },
])("%j is enough to become ready", (change) => {
  const { state, failing } = openNode();
  Object.assign(state, change);
  expect(failing()).toEqual([]);
});

test.each<Change>([
  { members: ["b", "c"] },
  { warnings: [{ code: "node_removed", node_id: "a" }] },
])("a removed member is no longer ready: %j", (change) => {
  const { state, failing } = openNode();
  expect(failing()).toEqual([]);
  Object.assign(state, change);
  expect(failing()).toEqual(["this node was removed from its cluster"]);
});
