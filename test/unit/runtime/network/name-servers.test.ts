import { expect, it } from "vitest";
import { listNameServers } from "../../../../src/runtime/network/name-servers.ts";

it.each([
  ["", "10.0.2.3"],
  ["127.0.0.53", "10.0.2.3"],
  ["192.0.2.1 192.0.2.2 192.0.2.3 192.0.2.4", "10.0.2.3 192.0.2.2 192.0.2.3"],
  ["192.0.2.1 127.0.0.1 10.0.2.9 nonsense", "10.0.2.3"],
  ["2001:db8::1 fe80::1%eth0 2001:db8::2", "fec0::3 2001:db8::2 10.0.2.3"],
  ["192.0.2.1 fe80::1%eth0", "10.0.2.3 fec0::3"],
])("gives a guest the servers %j as %s", (ofHost, ofGuest) => {
  const lines = ofHost.split(" ").map((address) => `nameserver\t${address} # by DHCP\r\n`);
  expect(listNameServers(undefined, `#nameserver 192.0.2.9\n${lines.join("")}`).join(" ")).toBe(
    ofGuest,
  );
});
