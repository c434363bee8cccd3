/** The options of a network, from docker's request to the addresses of its members. */
import { expect, test } from "vitest";
import {
  networkOptionsSchema,
  toNetworkRequest,
} from "../../../../../src/client/docker-api/options/network-options.ts";
import {
  type NetworkRecord,
  addMember,
  assertWithinSubnet,
  chooseSubnet,
  toSubnetBlock,
  createNetworkSchema,
} from "../../../../../src/domain/index.ts";

const Subnet = "10.0.0.0/16";
const withRange = (range: object) => ({ IPAM: { Config: [range] } });

function translate(options: object) {
  const result = toNetworkRequest(networkOptionsSchema.parse({ Name: "shop", ...options }));
  assertWithinSubnet(createNetworkSchema.parse(result.request));
  return result;
}

function assign(range: object, address?: string) {
  const { request } = translate(withRange({ Subnet, ...range }));
  const network = { ...request, members: [] } as unknown as NetworkRecord;
  const member = { sandbox_id: "box", created_at: "", node_id: "a", aliases: [], address };
  return addMember(network, member).members[0]?.address;
}

test.each([
  [{}, undefined, "10.0.0.2"],
  [{ Subnet: "10.0.0.0/8" }, "10.200.0.1", "10.200.0.1"],
  [{ Subnet: "100.64.0.0/24" }, undefined, "100.64.0.2"],
  [{ Subnet: "203.0.113.4/30" }, undefined, "203.0.113.6"],
  [{}, "10.0.0.1", "10.0.0.1"],
  [{ Gateway: "10.0.0.254" }, undefined, "10.0.0.1"],
  [{ IPRange: "10.0.5.7/24" }, undefined, "10.0.5.0"],
  [{ IPRange: "10.0.5.0/24" }, "10.0.9.9", "10.0.9.9"],
])("with %j, a member that asks for %s gets %s", (range, address, expected) => {
  expect(assign(range, address)).toBe(expected);
});

test.each(["10.0.0.0", "10.0.255.255", "10.0.2.15", "10.1.0.2", "10.0.0.8", "10.0.0.9"])(
  "no member gets %s",
  (address) => {
    const range = { Gateway: "10.0.0.8", AuxiliaryAddresses: { printer: "10.0.0.9" } };
    expect(() => assign(range, address)).toThrow("has no free address");
  },
);

test.each([
  [withRange({ Gateway: "10.0.0.1" }), "needs a subnet"],
  [withRange({ Subnet, Gateway: "10.0.2.2" }), "the gateway 10.0.2.2 is not usable"],
  [withRange({ Subnet, IPRange: "10.0.0.0/8" }), "the range"],
  [withRange({ Subnet, AuxiliaryAddresses: { a: "10.1.0.1" } }), "the reserved address"],
  [withRange({ Subnet: "10.0.2.0/24" }), "does not begin in"],
  [withRange({ Subnet: "10.0.0.0/7" }), "from /8 to /30"],
  [withRange({ Subnet: "127.5.0.0/24" }), "overlaps none of"],
  [withRange({ Subnet: "198.18.0.0/15" }), "overlaps none of"],
  [withRange({ Subnet: "239.0.0.0/8" }), "overlaps none of"],
  [{ IPAM: { Config: [{ Subnet }, { Subnet }] } }, "a second IPv4 subnet"],
  [{ Options: { "com.docker.network.driver.mtu": "large" } }, "must be a number"],
  [{ Options: { "com.docker.network.bridge.enable_icc": "false" } }, "enable_icc=false"],
])("%j is refused", (options, text) => {
  expect(() => translate(options)).toThrow(text);
});

test("IPv6 gives a warning, and the IPv4 subnet counts", () => {
  expect(translate({ IPAM: { Config: [{ Subnet: "fd00::/64" }, { Subnet }] } })).toMatchObject({
    request: { subnet: Subnet },
    warnings: [expect.stringContaining("IPv6 has no effect")],
  });
});

test("a network gets a subnet although another network has all of 10.0.0.0/8", () => {
  const isTaken = (block: string) => block === toSubnetBlock("10.0.0.0/8");
  expect(chooseSubnet("shop", isTaken)).toMatch(/^172\.2[0-3]\.\d+\.0\/24$/);
});
