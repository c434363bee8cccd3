/** Starts with new fields in a cluster that still has a member of the previous release. */
import { expect, test } from "vitest";
import { assertFieldsKnown } from "../../../../../src/daemon/control/scheduler/new-fields.ts";
import { FEATURES } from "../../../../../src/domain/index.ts";

const upgraded = [{ node_id: "a", features: FEATURES }];
const mixed = [...upgraded, { node_id: "b", features: ["handovers"] }];
const mount = { name: "data", path: "/data" };
const plain = { template_id: "web", mounts: [mount] };

test.each([
  { guest: { mac_address: "02:42:ac:11:00:02" } },
  { mounts: [{ ...mount, subpath: "app" }] },
])("%j is refused until all members are upgraded", (fields) => {
  const request = { ...plain, ...fields };
  expect(() => assertFieldsKnown(request, () => mixed)).toThrow(/upgrade b$/);
  expect(() => assertFieldsKnown(request, () => upgraded)).not.toThrow();
  expect(() => assertFieldsKnown(plain, () => mixed)).not.toThrow();
});
