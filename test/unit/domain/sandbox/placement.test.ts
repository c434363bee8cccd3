/** Which nodes may get a sandbox. */
import { expect, it } from "vitest";
import {
  DRIVER_CAPABILITIES,
  FEATURES,
  findMoveObstacle,
  placementError,
  sampleNodes,
  toCapabilities,
  type Candidate,
  type PlacementNeeds,
} from "../../../../src/domain/index.ts";
import { aNode } from "../../../support/fake-http-service.ts";
import { realRandom } from "../../../support/http-app.ts";

const NODES = ["a", "b", "c", "old"].map((nodeId): Candidate => ({
  nodeId,
  isHealthy: true,
  isDrained: false,
  labels: {},
  capabilities: toCapabilities(DRIVER_CAPABILITIES),
  replica: "ready",
  isCold: false,
  isTroubled: false,
  isTooOld: nodeId === "old",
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

it("advises to deliver a snapshot that a node lacks, while its holder runs", () => {
  const findHint = (id: string, holder: Partial<Candidate>, nodeId?: string) => {
    const nodes = [
      { ...NODES[0]!, ...holder },
      { ...NODES[1]!, replica: "none" as const },
    ];
    return placementError(id, nodes, toNeeds({ nodeId }), new Map()).meta["hint"];
  };
  expect(findHint("snap-1", {}, "b")).toContain("snapshot deliver snap-1 --node b");
  expect(findHint("snap-1", { isDrained: true })).toContain("snapshot deliver snap-1 --node b");
  expect(findHint("snap-1", { isHealthy: false }, "b")).toBeUndefined();
  expect(findHint("tpl-1", {}, "b")).toBeUndefined();
});

it("moves nothing to a member that is too old, and does not judge a stopped member's release", () => {
  const move = { hasVolumes: false, labels: {}, scope: [] };
  const old = aNode({ driver_capabilities: ["move"], record_level: 4, features: ["handovers"] });
  expect(findMoveObstacle(old, move)?.message).toContain("runs 0.4.0 or earlier");
  expect(findMoveObstacle({ ...old, healthy: false }, move)?.code).toBe("peer_unreachable");
  expect(findMoveObstacle({ ...old, features: [...FEATURES] }, move)).toBeUndefined();
});

it("starts nothing on a member that is too old", () => {
  expect(sample({ nodeId: "old" })).toEqual([]);
});
