import { expect, test } from "vitest";
import { selectAttachedNetworks } from "../../../../src/daemon/host/attached-networks.ts";

const MACS = { eth0: "02:00:00:00:00:01", wg0: "00:00:00:00:00:00" };

test.each<[string, keyof typeof MACS, string[], string[], string[]]>([
  ["private networks", "eth0", ["10.0.0.2/24", "fe80::1/64"], ["10.0.0.0/24"], []],
  ["a public network", "eth0", ["11.0.0.2/24", "11.0.0.3/24"], ["11.0.0.0/24"], ["11.0.0.0/24"]],
  ["an address from DHCPv6", "eth0", ["2a00:1::2/128"], ["2a00:1::/64"], ["2a00:1::/64"]],
  ["its subnet behind a gateway", "eth0", ["11.0.0.2/32"], ["11.0.0.0/20 via"], ["11.0.0.0/20"]],
  ["another network behind a gateway", "eth0", ["10.0.0.2/24"], ["11.0.0.0/20 via"], []],
  [
    "default routes",
    "eth0",
    ["11.0.0.2/1"],
    ["0.0.0.0/0", "128.0.0.0/1", "2000::/3"],
    ["11.0.0.2"],
  ],
  ["a VPN's routes", "wg0", ["10.0.0.2/32"], ["0.0.0.0/1", "11.0.0.0/8", "192.169.0.0/16"], []],
  ["a VPN's own network", "wg0", ["25.1.2.3/8"], [], ["25.1.2.3/8"]],
])("the attached networks of a host with %s are found", (_name, device, own, routed, expected) => {
  const addresses = own.map((cidr) => ({ address: cidr.split("/")[0]!, cidr, mac: MACS[device] }));
  const routes = routed.map((text) => {
    const [range = "", via] = text.split(" ");
    return { device, range, bits: Number(range.split("/")[1]), hasGateway: via !== undefined };
  });
  expect(selectAttachedNetworks({ [device]: addresses }, routes)).toEqual(expected);
});
