/** Which nodes may get a sandbox. */
import { expect, it } from "vitest";
import {
  DRIVER_CAPABILITIES,
  RECORD_LEVEL,
  findMoveObstacle,
  sampleNodes,
  toCapabilities,
  type Candidate,
  type PlacementNeeds,
} from "../../../../src/domain/index.ts";
import { aNode } from "../../../support/fake-http-service.ts";
import { realRandom } from "../../../support/http-app.ts";

const NODES = ["a", "b", "c"].map((nodeId): Candidate => ({
  nodeId,
  isHealthy: true,
  isDrained: false,
  labels: {},
  capabilities: toCapabilities(DRIVER_CAPABILITIES),
  replica: "ready",
  isCold: false,
  isTroubled: false,
  lacksMounts: nodeId === "a",
}));
const toNeeds = (more: Partial<PlacementNeeds>) => ({ capabilities: [], labels: {}, ...more });

const sample = (more: Partial<PlacementNeeds>) =>
  sampleNodes({
    nodeIds: NODES.map(({ nodeId }) => nodeId),
    describe: (id) => NODES.find(({ nodeId }) => nodeId === id),
    needs: toNeeds(more),
    count: NODES.length,
    random: realRandom,
  })
    .map(({ nodeId }) => nodeId)
    .sort();

it("draws only among the allowed nodes", () => {
  expect(sample({})).toEqual(["a", "b", "c"]);
  expect(sample({ among: ["b", "c"] })).toEqual(["b", "c"]);
});

it("moves nothing to a member that is too old, and does not judge a stopped member's release", () => {
  const move = { hasVolumes: false, labels: {}, scope: [] };
  const old = aNode({ driver_capabilities: ["move"], record_level: 3 });
  expect(findMoveObstacle(old, move)?.message).toContain("runs 0.2.0 or earlier");
  expect(findMoveObstacle({ ...old, healthy: false }, move)?.code).toBe("peer_unreachable");
  expect(findMoveObstacle({ ...old, record_level: RECORD_LEVEL }, move)).toBeUndefined();
});

it("gives a container to a node of 0.3.0 only as the last choice, and moves none there", () => {
  expect(sample({ hasContainer: true })).toEqual(["b", "c"]);
  expect(sample({ hasContainer: true, among: ["a"] })).toEqual(["a"]);
  const move = { hasVolumes: false, hasContainer: true, labels: {}, scope: [] };
  const old = aNode({ driver_capabilities: ["move"], record_level: RECORD_LEVEL, features: [] });
  expect(findMoveObstacle(old, move)?.code).toBe("upgrade_incomplete");
  expect(findMoveObstacle({ ...old, features: ["mounts"] }, move)).toBeUndefined();
  const withSubnet = { ...move, hasContainer: false, hasSubnet: true };
  expect(findMoveObstacle(old, withSubnet)?.message).toContain("knows no guest_subnet");
});
