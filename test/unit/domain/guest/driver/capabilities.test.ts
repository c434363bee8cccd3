import { expect, test } from "vitest";
import {
  assertClusterCapability,
  assertNodeCapability,
  formatCapabilities,
  nodeCapabilities,
  toCapabilities,
} from "../../../../../src/domain/index.ts";

test("a fact's capabilities count instead of the driver's name, and unknown ones are ignored", () => {
  const capabilities = toCapabilities(["runsGuests", "buildSteps"]);
  const names = formatCapabilities(capabilities);
  expect(names).toEqual(["runs_guests", "build_steps"]);
  const driver_capabilities = [...names, "of_a_later_release"];
  expect(nodeCapabilities({ driver: "rootfs", driver_capabilities })).toEqual(capabilities);
});

test("a fact without capabilities leaves each refusal to its node", () => {
  expect(Object.values(nodeCapabilities({ driver: "rootfs" }))).not.toContain(false);
});

test("a missing capability is refused with the driver, the node and the operation", () => {
  const node = { node_id: "b", driver: "exec", driver_capabilities: ["runs_guests"] };
  expect(() => assertNodeCapability(node, "rollback")).toThrow(
    "the driver exec of node b cannot roll sandboxes back",
  );
  expect(() => assertNodeCapability(undefined, "rollback")).not.toThrow();
  expect(() =>
    assertClusterCapability([node, { driver: "rootfs", driver_capabilities: [] }], "buildSteps"),
  ).toThrow(
    "no node has a driver that can run build steps that change files (drivers: exec, rootfs)",
  );
  expect(() =>
    assertClusterCapability(
      [node, { driver: "qemu", driver_capabilities: ["build_steps"] }],
      "buildSteps",
    ),
  ).not.toThrow();
});
