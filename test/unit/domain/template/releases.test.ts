import { expect, it } from "vitest";
import {
  RECORD_LEVEL,
  assertAllReadBuilds,
  createFromImageSchema,
  withCommonProbe,
  hideGuestVersions,
  showGuestVersions,
  assertAllKnowStorageOptions,
  type NodeFact,
} from "../../../../src/domain/index.ts";

const upgraded = [{ node_id: "a", record_level: RECORD_LEVEL }];
const mixed = [...upgraded, { node_id: "b" }];

it("refuses builds from steps until all nodes are upgraded, and names the others", () => {
  expect(() => assertAllReadBuilds(mixed)).toThrow(/not upgraded: b$/);
  expect(() => assertAllReadBuilds(upgraded)).not.toThrow();
});

it("gives a probe the legacy default path only beside nodes that would insert it", () => {
  const request = createFromImageSchema.parse({
    source_image_ref: "web",
    writable_layer_size: "1Gi",
    container_overrides: { probe: { port: 80 } },
  });
  expect(withCommonProbe(request, mixed).container_overrides?.probe?.path).toBe("/health");
  expect(withCommonProbe(request, upgraded)).toEqual(request);
});

it("publishes no guest versions that other nodes would take for a reason to redo", () => {
  const versions = { guest_image_version: "1.0.0+aaaaaaaa", agent_version: "1.2.0+bbbbbbbb" };
  const fact = { node_id: "a", driver: "qemu", ...versions } as NodeFact;
  const hidden = hideGuestVersions(fact, mixed);
  expect(hidden).toMatchObject({ guest_image_version: "", agent_version: "" });
  expect(showGuestVersions(hidden)).toMatchObject(versions);
  // At its first start a node still has its own fact of the previous release.
  expect(hideGuestVersions(fact, [{ node_id: "a" }])).toBe(fact);
});

it("refuses templates that are on demand or expire beside a member of either earlier release", () => {
  const nodes = [...mixed, { node_id: "c", record_level: 2 }];
  expect(() => assertAllKnowStorageOptions(nodes)).toThrow(/not upgraded: b, c$/);
  expect(() => assertAllKnowStorageOptions(upgraded)).not.toThrow();
});
