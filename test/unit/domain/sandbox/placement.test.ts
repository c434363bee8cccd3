/** Which nodes may get a sandbox that is limited to some nodes, or has an idle timeout. */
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

const NODES = ["a", "b", "old"].map((nodeId): Candidate => ({
  nodeId,
  isHealthy: true,
  isDrained: false,
  labels: {},
  capabilities: toCapabilities(DRIVER_CAPABILITIES),
  lacksIdleTimeouts: nodeId === "old",
  replica: "ready",
  isCold: false,
  isTroubled: false,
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
  expect(sample({})).toEqual(["a", "b", "old"]);
  expect(sample({ among: ["b", "old"] })).toEqual(["b", "old"]);
});

it("takes a node of 0.2.0 last for a sandbox that may get an idle timeout", () => {
  expect(sample({ idleTimeouts: "preferred" })).toEqual(["a", "b"]);
  expect(sample({ idleTimeouts: "preferred", among: ["old"] })).toEqual(["old"]);
});

it("neither starts nor moves a sandbox with an idle timeout on a node of 0.2.0", () => {
  const needs = toNeeds({ idleTimeouts: "required", among: ["old"] });
  expect(sample(needs)).toEqual([]);
  expect(placementError("web", NODES, needs, new Map()).message).toBe(
    "cannot start a sandbox of web: node old runs 0.2.0, which has no idle timeouts",
  );
  const move = { hasVolumes: false, hasIdleTimeout: true, labels: {}, scope: [] };
  const old = { ...aNode(), driver_capabilities: ["move"] };
  expect(findMoveObstacle(old, move)?.message).toContain("has no idle timeouts");
  expect(findMoveObstacle({ ...old, features: [...FEATURES] }, move)).toBeUndefined();
});
