/** Tests which addresses a host with many interfaces publishes, and how often. */
import { expect, test } from "vitest";
import { addressToDial, addressesToPublish } from "../../../../src/gossip/members/addresses.ts";
import { MemberNet } from "../../../support/members.ts";

const at = (host: string) => `/ip4/${host}/tcp/7331`;
/** Addresses of bridges and sandboxes. The system lists them after the host's own. */
const many = (from: number) =>
  Array.from({ length: 40 }, (_, index) => at(`172.16.${from + index}.1`));

test("publishes the host's own interfaces, and loopback only when there is no other", () => {
  const own = [at("127.0.0.1"), at("10.0.0.7"), "/ip6/::1/tcp/7331", ...many(0)];
  const reported = addressesToPublish(own);
  expect(reported[0]).toBe(at("10.0.0.7"));
  expect(reported).toHaveLength(8);
  expect(addressesToPublish([at("127.0.0.1")])).toEqual([at("127.0.0.1")]);
});

test("a host with more addresses than its record holds can found and join a cluster", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  a.addresses = [at("10.0.0.1"), ...many(0)];
  const b = await net.host("b");
  b.addresses = [at("10.0.0.2"), ...many(50)];
  await net.line.run(10_000);
  const { token } = await net.run(a.cluster.admission.createToken({ ttlSeconds: 60, uses: 1 }));
  const self = { nodeId: "b", peerId: "pb", addresses: b.addresses };
  await net.run(b.cluster.admission.join(token, self));
  expect(a.config().members["a"]?.addresses).toContain(at("10.0.0.1"));
  expect(a.config().members["b"]?.addresses).toContain(at("10.0.0.2"));
  await net.stop();
});

test("interfaces that come and go do not rewrite the record each time", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  const version = () => a.catalog.get("@cluster", "cluster", "config")?.version ?? 0;
  const own = a.addresses;
  const before = version();
  for (let turn = 0; turn < 20; turn++) {
    a.addresses = [...own, at(`172.16.${turn}.1`)];
    await net.line.run(10_000);
  }
  expect(version() - before).toBe(1);
  // With none of the published addresses left, other nodes could not reach this one. That cannot
  // wait.
  a.addresses = [at("10.9.9.9")];
  await net.line.run(10_000);
  expect(a.config().members["a"]?.addresses).toEqual([at("10.9.9.9")]);
  await net.stop();
});

test.each([
  ["10.0.0.7", "/ip4/10.0.0.7/tcp/7331"],
  ["10.0.0.7:7000", "/ip4/10.0.0.7/tcp/7000"],
  [" host-2.example.org ", "/dns/host-2.example.org/tcp/7331"],
  ["host-2:7000", "/dns/host-2/tcp/7000"],
  ["fd00::7", "/ip6/fd00::7/tcp/7331"],
  ["[fd00::7]", "/ip6/fd00::7/tcp/7331"],
  ["[fd00::7]:7000", "/ip6/fd00::7/tcp/7000"],
  ["/dns4/host-2/tcp/7000", "/dns/host-2/tcp/7000"],
  ["/ip4/10.0.0.7/tcp/7000/p2p/12D3KooW", "/ip4/10.0.0.7/tcp/7000"],
])("%s is dialled at %s", (input, address) => {
  expect(addressToDial(input)).toBe(address);
});

test.each([
  "",
  "host:",
  "host:0",
  "host:70000",
  "a b",
  "http://host:7331",
  "[host",
  "/ip4/10.0.0.7",
])("'%s' is not the address of a member", (input) => {
  expect(() => addressToDial(input)).toThrow("is not an address");
});
