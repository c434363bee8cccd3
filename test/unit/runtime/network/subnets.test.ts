/** What rules, names and versions mean when guests have another range than the default. */
import { expect, test } from "vitest";
import { createAddressCheck } from "../../../../src/daemon/proxy/address-rules.ts";
import { formatGuestRules, formatNodeRules } from "../../../../src/runtime/network/filter-rules.ts";
import { listNameServers } from "../../../../src/runtime/network/name-servers.ts";
import { describeRefusal } from "../../../../src/runtime/network/refusals.ts";
import {
  evaluateCompat,
  isSameMachine,
  toV4Address,
  versionDeltas,
} from "../../../../src/domain/index.ts";

const subnet = "172.31.254.0/24";
const node = { mode: "internet", allow: [], deny: [], hosts: [], subnet } as const;
const LOOPBACK = "net 00000000000000000000ffff7f000001 128";

test.each([
  ["10.0.2.0/24", "10.0.2.50"],
  ["10.0.2.2:80", "10.0.2.2"],
  ["172.31.254.2:80", "127.0.0.1"],
  ["127.0.0.1:80", "127.0.0.1"],
])("the node's rule %s allows %s, whatever the guest's range", (rule, wanted) => {
  for (const ofGuest of [subnet, undefined]) {
    const isAllowed = createAddressCheck({ ...node, allow: [rule] }, undefined, ofGuest);
    expect(isAllowed({ address: wanted, port: 80 })).toBe(true);
    expect(isAllowed({ address: "127.0.0.1", port: 80 })).toBe(wanted === "127.0.0.1");
  }
});

test.each([
  ["10.0.2.2", "denied", "open"],
  ["10.0.2.0/24", "denied", "open"],
  ["172.16.0.0/12", "denied", "open"],
  ["172.31.254.2", "denied", "open"],
  ["10.0.2.50", "open", "open"],
  ["10.0.2.3", "open", "denied"],
  ["172.31.254.3", "open", "denied"],
])("a sandbox that denies %s has the loopback %s and names %s", (rule, loopback, names) => {
  const text = formatGuestRules({ allowOut: [], denyOut: [rule] }, [], subnet);
  expect(text).toContain(`${LOOPBACK} 0 ${loopback === "open" ? 0 : 6}\n`);
  expect(text).toContain(`otherwise 0 ${names === "open" ? 0 : 6} 0\n`);
});

test("allowing a real address of the default range does not open the loopback", () => {
  const text = formatGuestRules({ allowOut: ["10.0.2.2"], denyOut: ["0.0.0.0/0"] }, [], subnet);
  expect(text).toContain(`${LOOPBACK} 0 6\n`);
});

test("a node's denials for the default range still hold", () => {
  const text = formatNodeRules({
    ...node,
    mode: "open",
    deny: ["10.0.2.2:22", "10.0.2.0/24:23", "10.0.2.3"],
  });
  for (const port of [22, 23]) expect(text).toContain(`${LOOPBACK} ${port} 2\n`);
  expect(text).toContain("otherwise 0 2\n");
});

test("a guest gets the name servers that lie outside of its own range", () => {
  const file = ["10.0.2.8", "172.31.254.9", "10.0.2.9"]
    .map((one) => `nameserver ${one}\n`)
    .join("");
  expect(listNameServers(subnet, file)).toEqual(["172.31.254.3", "10.0.2.9"]);
});

test("the advice for a guest with another range than its node's names the loopback", () => {
  const refusal = {
    verdict: 3,
    protocol: 6,
    address: toV4Address([10, 0, 2, 2]).address,
    port: 80,
  };
  expect(describeRefusal(refusal, { guest: undefined, node: subnet })).toContain(
    'add "127.0.0.1:80"',
  );
});

test.each([
  [undefined, subnet, "OK"],
  [subnet, subnet, "OK"],
  ["10.0.2.0/24", undefined, "OK"],
  ["10.0.2.0/24", subnet, "STALE"],
  [subnet, undefined, "STALE"],
])("a replica that demands %s, on a node with %s, is %s", (demand, ofNode, status) => {
  const [replica, host] = [demand, ofNode].map((guest_subnet) => ({
    guest_image_version: "1",
    agent_version: "1",
    versions_extra: { cpu_features: "0", ...(guest_subnet && { guest_subnet }) },
  }));
  expect(evaluateCompat(replica!, host, "STRICT")).toBe(status);
  const deltas = versionDeltas(replica!, host, "STRICT");
  expect(deltas.map(({ is_stale }) => is_stale)).toEqual(status === "STALE" ? [true] : []);
  const isSame = status === "OK" && demand !== undefined;
  expect(isSameMachine(replica!.versions_extra, host!.versions_extra)).toBe(isSame);
});
