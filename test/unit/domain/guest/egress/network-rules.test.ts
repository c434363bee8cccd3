import { describe, expect, test } from "vitest";
import {
  toGuestNetwork,
  isDomain,
  networkProblems,
  networkWarning,
  parseNetwork,
  toCapabilities,
  type DriverCapability,
} from "../../../../../src/domain/index.ts";

describe("a network rule", () => {
  test.each(["203.0.113.7", "10.0.0.0/8", "0.0.0.0/0", " 10.0.0.1 ", "2001:db8::/32", "::1"])(
    "%j names addresses",
    (rule) => expect(parseNetwork(rule)).toBeDefined(),
  );
  test.each([
    ...["quatsch !!", "10.0.0.0/33", "999.1.1.1", "10.0.0", "010.0.0.1", "10.0.0.0/", "", "::/129"],
    ...["10.0.0.0/8/8", "10.0.0.0/-1", "10.0.0.1-9", "fe80::1%eth0", "http://example.com", "[::1]"],
  ])("%j is invalid, and is refused with its field", (rule) => {
    const problems = networkProblems({ deny_out: ["10.0.0.1", rule], allow_out: [rule] });
    expect(problems.map(({ pointer }) => pointer)).toEqual([
      "/cube_network_config/allow_out/0",
      "/cube_network_config/deny_out/1",
    ]);
    expect(problems[1]?.detail).toContain("must be an address such as 203.0.113.7");
  });
  test("gives the bytes of IPv6 addresses, also of those that end as IPv4", () => {
    const hex = (rule: string) => Buffer.from(parseNetwork(rule)?.address ?? []).toString("hex");
    expect(hex("2001:db8::7:1")).toBe("20010db8000000000000000000070001");
    expect(hex("::ffff:10.0.2.2")).toBe(hex("10.0.2.2"));
    expect(hex("1:2:3:4:5:6:7:8")).toBe("00010002000300040005000600070008");
  });
  test("names a domain only in allow_out, and only if the rest is denied", () => {
    const allow_out = ["*.example.com"];
    expect(networkProblems({ allow_out, deny_out: ["0.0.0.0/0"] })).toEqual([]);
    expect(networkProblems({ allow_out })).toHaveLength(1);
    expect(networkProblems({ deny_out: ["example.com"] })[0]?.detail).toContain("deny 0.0.0.0/0");
    expect(["localhost", "10.0.0", "1"].map(isDomain)).toEqual([true, false, false]);
  });
});

describe("a guest's network", () => {
  test("has no rules without any denial, and leaves out invalid stored rules", () => {
    expect(toGuestNetwork({ allow_out: ["10.0.0.1"] })).toEqual({ isolated: false });
    expect(toGuestNetwork({ deny_out: ["quatsch !!"] })).toEqual({ isolated: false });
  });
  test("is isolated when everything is denied and nothing allowed", () => {
    const denyOut = ["0.0.0.0/0"];
    const closed = { isolated: true, network: { allowOut: [], denyOut } };
    expect(toGuestNetwork({ allow_internet_access: false })).toEqual(closed);
    expect(toGuestNetwork({ deny_out: ["10.0.0.0/8", "0.0.0.0/0"] })).toEqual(closed);
    const allow_out = ["10.0.0.1"];
    expect(toGuestNetwork({ allow_internet_access: false, allow_out })).toEqual({
      isolated: false,
      network: { allowOut: allow_out, denyOut },
    });
    expect(toGuestNetwork({ allow_out }, true)).toEqual({ isolated: true });
  });
  test("has a warning where its rules are not applied", () => {
    const driver = (name: "qemu" | "rootfs" | "exec", ...enabled: DriverCapability[]) => ({
      name,
      capabilities: toCapabilities(enabled),
    });
    const qemu = driver("qemu", "isolation", "networkRules");
    const rules = { deny_out: ["10.0.0.1"] };
    expect(networkWarning(rules, qemu)).toBe("");
    expect(networkWarning(rules, driver("rootfs"))).toContain("not enforced");
    expect(networkWarning({ allow_internet_access: false }, driver("exec", "isolation"))).toBe("");
    expect(networkWarning({ deny_out: ["quatsch"] }, qemu)).toContain("deny_out[0]");
    expect(networkWarning({ allow_out: ["10.0.0.1"] }, qemu, true)).toContain("guest_network");
  });
});
