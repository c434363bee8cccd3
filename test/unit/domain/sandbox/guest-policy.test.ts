import { expect, it } from "vitest";
import {
  assertDriverEnforces,
  normalizePolicy,
  toCapabilities,
  toGuestSpec,
  toSingleRuleSet,
  withProjectPolicy,
} from "../../../../src/domain/index.ts";

const denial = { network: { deny_out: ["192.0.2.0/24"] } };
const allowList = { network: { allow_internet_access: false, allow_out: ["example.com"] } };

it("gives no network to a guest that its node isolates", () => {
  const guest = toGuestSpec({}, true);
  expect(withProjectPolicy(guest, allowList)).toEqual(guest);
});

it("lowers higher and missing limits, and keeps the others", () => {
  const guest = toGuestSpec({ limits: { cpu_millis: 500, disk_iops: 20, disk_bytes_per_s: 9e6 } });
  const policy = { max_disk_iops: 50, max_disk_bytes_per_s: 1e6, max_network_bytes_per_s: 2e6 };
  expect(withProjectPolicy(guest, policy).limits).toEqual({
    cpu_millis: 500,
    disk_iops: 20,
    disk_bytes_per_s: 1e6,
    network_bytes_per_s: 2e6,
  });
});

it("combines the rules for a driver that takes one set, or refuses them", () => {
  const guest = toGuestSpec({ cube_network_config: { deny_out: ["10.0.0.0/8"] } });
  expect(toSingleRuleSet(withProjectPolicy(guest, denial).network!)).toEqual({
    allowOut: [],
    denyOut: ["10.0.0.0/8", "192.0.2.0/24"],
  });
  expect(toSingleRuleSet(withProjectPolicy(toGuestSpec({}), allowList).network!)).toEqual({
    allowOut: ["example.com"],
    denyOut: ["0.0.0.0/0"],
  });
  expect(() => toSingleRuleSet(withProjectPolicy(guest, allowList).network!)).toThrow("project's");
});

it("refuses a driver that would run guests without the policy", () => {
  const driver = { name: "exec", capabilities: toCapabilities(["runsGuests"]) };
  expect(() => assertDriverEnforces(driver, denial)).toThrow("cannot enforce network rules");
  expect(() => assertDriverEnforces(driver, { max_disk_iops: 10 })).toThrow("cannot limit");
  assertDriverEnforces({ name: "rootfs", capabilities: toCapabilities([]) }, denial);
});

it("stores empty rules as none", () => {
  expect(normalizePolicy({ network: { allow_out: [], deny_out: [] } })).toEqual({ network: null });
});
