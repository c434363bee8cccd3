/** The proxy looks up only the names that its guest may query. */
import { createSecureContext } from "node:tls";
import { expect, test } from "vitest";
import { Dialer } from "../../src/daemon/proxy/dialer.ts";
import { NameCache } from "../../src/daemon/proxy/name-cache.ts";
import { checkRequest } from "../../src/daemon/proxy/request-check.ts";
import type { GuestNetwork, NodeNetwork } from "../../src/domain/index.ts";
import { realClock as clock } from "../../src/system/clock.ts";

const NODE: NodeNetwork = { mode: "internet", allow: [], deny: [], hosts: [] };
const only = (...allowOut: string[]): GuestNetwork => ({ allowOut, denyOut: ["0.0.0.0/0"] });

test.each<[GuestNetwork | undefined, Partial<NodeNetwork>, boolean]>([
  [undefined, {}, true],
  [only("*.A.test"), {}, true],
  [only("11.0.0.1", "10.0.2.3"), {}, true],
  [only("11.0.0.1"), {}, false],
  [only("a.test"), { allow: ["x.a.test"] }, false],
  [only("a.test"), { proxy: "http://11.0.0.2:3128" }, false],
  [{ ...only("x.a.test"), inherited: [only("b.test")] }, {}, false],
  [{ ...only("b.test"), inherited: [only("x.a.test")] }, {}, false],
  [{ allowOut: [], denyOut: ["10.0.2.3"] }, {}, false],
  [undefined, { deny: ["10.0.2.3"] }, false],
])("with %j and %j, x.a.test is looked up: %s", async (network, node, isAllowed) => {
  const queries: string[] = [];
  const names = new NameCache(clock, async (name) => {
    queries.push(name);
    return ["11.0.0.1"];
  });
  const readTrust = async () => createSecureContext();
  const dialer = new Dialer({ clock, names, proxiedNames: names, readTrust });
  const policy = { guestId: "sb", secrets: [], node: { ...NODE, ...node }, network };
  const request = { method: "GET", url: "https://x.a.test/" };
  const { allowed, reason = "" } = await checkRequest({ clock, dialer }, policy, request);
  expect([allowed, queries]).toEqual([isAllowed, isAllowed ? ["x.a.test"] : []]);
  expect(reason.includes("allow no DNS query")).toBe(!isAllowed);
});
