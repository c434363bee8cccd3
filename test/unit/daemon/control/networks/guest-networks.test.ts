/** The names that a member sees, and the address of its published ports' clients. */
import { expect, test } from "vitest";
import { toGuestNetworks } from "../../../../../src/daemon/control/networks/guest-networks.ts";
import {
  type NetworkMember,
  type NetworkRecord,
  addMember,
  findClientAddress,
} from "../../../../../src/domain/index.ts";

const aMember = (id: string, host: number, more: Partial<NetworkMember> = {}): NetworkMember => ({
  sandbox_id: id,
  created_at: "",
  node_id: "a",
  aliases: [],
  address: `10.9.0.${host}`,
  ...more,
});
const aNetwork = (...members: NetworkMember[]) =>
  ({ name: "shop", subnet: "10.9.0.0/24", members }) as NetworkRecord;

test("in /etc/hosts, a link hides another member with the same name", () => {
  const member = aMember("app", 2, { links: [{ name: "new", alias: "db" }] });
  const network = aNetwork(aMember("DB", 3), aMember("new", 4), member);
  expect(toGuestNetworks([{ network, member }], [], () => "running").hosts).toEqual([
    "10.9.0.4\tnew db",
    "10.9.0.2\tapp",
  ]);
});

test("clients of published ports never have the address of a member", () => {
  const [container, router] = [aMember("app", 2, { interface: 0 }), aMember("router", 1)];
  expect(findClientAddress(aNetwork(container))).toBe("10.9.0.1");
  expect(findClientAddress(aNetwork(container, router))).toBe("10.0.2.1");
  expect(() => addMember(aNetwork(container), router)).toThrow("has no free address 10.9.0.1");
  expect(addMember(aNetwork(container, router), router).members).toEqual([router, container]);
});
