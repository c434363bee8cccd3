import { expect, test } from "vitest";
import { classifyAddress, isAddressIn } from "../../../../src/domain/index.ts";

test.each([
  ["loopback", "127.0.0.1 127.255.0.9 0.0.0.0 ::1 [::1] :: ::ffff:127.0.0.1 ::ffff:7f00:1"],
  ["link-local", "169.254.0.1 169.254.255.255 fe80::1 fe80::1%eth0 febf::1 64:ff9b::a9fe:1"],
  ["private", "10.0.0.0 172.16.0.1 172.31.255.255 192.168.7.7 100.64.0.1 100.127.255.255"],
  ["private", "fc00::1 fdff::1 fec0::2 ::ffff:10.1.2.3 64:ff9b::10.1.2.3 2002:c0a8:101::1"],
  ["multicast", "224.0.0.1 239.255.255.255 255.255.255.255 ff02::1"],
  ["reserved", "192.0.0.8 192.0.2.1 198.19.0.1 203.0.113.1 240.0.0.1 2001:db8::1 2001::1"],
  ["reserved", "::10.1.2.3 64:ff9b:1::1 100::1 5f00::1 3fff::1"],
  ["public", "1.0.0.0 9.255.255.255 11.0.0.0 172.15.255.255 172.32.0.0 100.63.0.1 100.128.0.0"],
  ["public", "169.253.255.255 223.255.255.255 2600::1 2001:200::1 64:ff9b::b00:1 2002:b00:1::"],
  [undefined, "localhost example.com 10.0.0.0/8 127.1 0x7f.0.0.1 010.0.0.1 [] "],
])("addresses of the class %s are recognized: %s", (expected, addresses) => {
  for (const address of addresses.split(" ")) {
    expect([address, classifyAddress(address)]).toEqual([address, expected]);
  }
});

test("an address is found in a list of networks in each of its spellings", () => {
  const networks = ["10.1.0.0/16", "fd00::7", "not a network"];
  const found = ["10.1.2.3", "::ffff:10.1.2.3", "64:ff9b::a01:203", "[fd00::7]"];
  expect(found.filter((address) => !isAddressIn(address, networks))).toEqual([]);
  const others = ["10.2.0.1", "fd00::8", "example.com"];
  expect(others.filter((address) => isAddressIn(address, networks))).toEqual([]);
});

test.each([
  "010.0.0.1",
  "0x7f.0.0.1",
  "127.1",
  "2130706433",
  "::ffff:010.0.0.1",
  "::ffff:0x7f.0.0.1",
])("%s is no address, although some programs read it as one", (text) =>
  expect(classifyAddress(text)).toBeUndefined(),
);

test("an IPv6 address that only ends in an IPv4 address does not stand for that address", () => {
  expect(classifyAddress("::8.8.8.8")).toBe("reserved");
});
