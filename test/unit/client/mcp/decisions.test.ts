import { expect, test } from "vitest";
import { BoundedOutput, MAX_OUTPUT_BYTES } from "../../../../src/client/mcp/bounded-output.ts";
import {
  type ServerIdentity,
  assertMayUse,
  chooseOwner,
  mayUse,
} from "../../../../src/client/mcp/owners.ts";
import { completeOwner } from "../../../../src/domain/index.ts";

const first = { id: "first", isNamed: false };
const named = { id: "named", isNamed: true };
const SERVERS = [first, { id: "second", isNamed: false }, named, { id: "other", isNamed: true }];

const listUsers = (sandbox: Parameters<typeof mayUse>[1]) =>
  SERVERS.filter((server) => mayUse(server, sandbox)).map(({ id }) => id);

test.each<[ServerIdentity, boolean, string[]]>([
  [first, false, ["first"]],
  [first, true, ["first", "second"]],
  [named, false, ["named"]],
  [named, true, ["named"]],
])("a sandbox of %j with keep %s serves %j", (server, isKept, users) => {
  const request = { owner: chooseOwner(server, isKept), labels: {} };
  expect(listUsers(completeOwner(request))).toEqual(users);
});

test("the released label offers a sandbox to the servers without a name", () => {
  expect(listUsers({ labels: { "templatecenter.mcp": "" } })).toEqual(["first", "second"]);
  expect(listUsers({ labels: {} })).toEqual([]);
  expect(listUsers({ labels: {}, owner: { client: "docker", id: "first" } })).toEqual([]);
});

test("a container that its user has labelled for agents serves them too", () => {
  const container = { owner: { client: "docker" }, labels: { "templatecenter.mcp": "" } };
  expect(listUsers(completeOwner(container))).toEqual(["first", "second"]);
});

test("a refusal says whose sandbox it is", () => {
  const sandbox = { labels: {}, owner: chooseOwner(named, false) };
  expect(() => assertMayUse(first, sandbox, "x")).toThrow("another MCP server");
  expect(() => assertMayUse(first, { labels: {} }, "x")).toThrow("lacks the label");
});

test("output loses its middle only beyond the limit", () => {
  const output = new BoundedOutput();
  const half = "a".repeat(MAX_OUTPUT_BYTES / 2);
  output.add(Buffer.from(half + half));
  expect(output.toString()).toBe(half + half);
  output.add(Buffer.from("end"));
  expect(output.toString()).toBe(`${half}\n[3 bytes omitted]\n${half.slice(3)}end`);
});
