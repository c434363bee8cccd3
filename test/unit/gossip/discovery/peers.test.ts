import { expect, test } from "vitest";
import { LOOKUP_MS, createPeerResolver } from "../../../../src/gossip/discovery/peers.ts";
import { steppedClock } from "../../../support/stepped-clock.ts";

function createResolver(peers: string[], names: Record<string, string[]>, usesIPv6 = false) {
  const lookUp = async (host: string) => {
    const found = names[host];
    if (found === undefined) throw Object.assign(new Error(host), { code: "ENOTFOUND" });
    return found;
  };
  return createPeerResolver({ peers, usesIPv6, clock: steppedClock(), lookUp });
}

test("every address of a name counts once, and each call looks the name up anew", async () => {
  const names = { all: ["10.0.0.1", "10.0.0.2"], first: ["10.0.0.1"] };
  const resolve = createResolver(["first", "all", "first:7000", "later"], names);
  expect(await resolve()).toEqual({
    addresses: ["/ip4/10.0.0.1/tcp/7331", "/ip4/10.0.0.2/tcp/7331", "/ip4/10.0.0.1/tcp/7000"],
    unresolved: [{ peer: "later", reason: "the name has no address" }],
  });
  Object.assign(names, { later: ["10.0.0.9"] });
  expect((await resolve()).addresses).toContain("/ip4/10.0.0.9/tcp/7331");
});

test.each([
  [false, ["/ip4/10.0.0.1/tcp/7331", "/ip6/fd00::2/tcp/7331", "/ip4/10.0.0.3/tcp/7331"]],
  [true, ["/ip6/fd00::1/tcp/7331", "/ip6/fd00::2/tcp/7331", "/ip4/10.0.0.3/tcp/7331"]],
])("a name with both families gives the node's own (IPv6: %s)", async (usesIPv6, addresses) => {
  const names = { both: ["fd00::1", "10.0.0.1"], six: ["fd00::2"], four: ["10.0.0.3"] };
  const resolve = createResolver(Object.keys(names), names, usesIPv6);
  expect(await resolve()).toEqual({ addresses, unresolved: [] });
});

test("a lookup that hangs is reported in time, and is not started again", async () => {
  const clock = steppedClock();
  let lookups = 0;
  const lookUp = () => new Promise<never>(() => lookups++);
  const resolve = createPeerResolver({ peers: ["slow"], usesIPv6: false, clock, lookUp });
  for (let round = 0; round < 2; round++) {
    const resolved = resolve();
    clock.advance(LOOKUP_MS);
    const unresolved = [{ peer: "slow", reason: "the name server does not respond" }];
    expect(await resolved).toEqual({ addresses: [], unresolved });
  }
  expect(lookups).toBe(1);
});
