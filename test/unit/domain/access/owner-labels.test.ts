import { expect, test } from "vitest";
import {
  type ManagingClient,
  type SandboxInfo,
  completeOwner,
  ownerFilter,
  readInventoryFact,
  readOwner,
  summarizeSandbox,
  summarizeVolume,
  toInventoryFact,
  withoutOwnerLabels,
} from "../../../../src/domain/index.ts";

test.each<ManagingClient>([
  { client: "docker" },
  { client: "mcp" },
  { client: "mcp", id: "a:b" },
  { client: "constructor" },
  { client: "ci", id: "7" },
])("the owner %j is read from the labels alone", (owner) => {
  for (const other of ["team", "templatecenter.docker", "templatecenter.owner"]) {
    const labels = { [other]: "x:y", team: "a" };
    const sent = { labels: completeOwner({ owner, labels }).labels };
    expect(readOwner(sent)).toEqual(owner);
    expect(withoutOwnerLabels(sent.labels)).toEqual({ team: "a" });
  }
});

test("released labels are written as before, and are read whatever their value", () => {
  expect(completeOwner({ owner: { client: "docker" }, labels: {} }).labels).toEqual({
    "templatecenter.docker": "",
  });
  expect(completeOwner({ owner: { client: "mcp", id: "a" }, labels: {} }).labels).toMatchObject({
    "templatecenter.mcp": "",
  });
  const labels = { "templatecenter.mcp": "yes" };
  expect(completeOwner({ labels })).toEqual({ labels });
  expect(readOwner({ labels })).toEqual({ client: "mcp" });
  expect(readOwner({ labels: { "templatecenter.owner": "not a client" } })).toBeUndefined();
});

test("a filter names a client, or one instance", () => {
  const objects = [{}, { owner: { client: "mcp" } }, { owner: { client: "mcp", id: "a" } }];
  const counts = [undefined, "mcp", "mcp:a", "mcp:b", "docker", ""].map(
    (text) => objects.filter(ownerFilter(text)).length,
  );
  expect(counts).toEqual([3, 2, 1, 0, 0, 0]);
});

test("the inventory keeps the owner and the purpose when it drops the labels", () => {
  const labels = { "templatecenter.docker": "", long: "x".repeat(300) };
  const common = { labels, created_at: "2026-01-01T00:00:00Z" };
  const sandbox: SandboxInfo = {
    ...common,
    sandbox_id: "sb-1",
    template_id: "tpl-1",
    node_id: "a",
    status: "RUNNING",
    purpose: "image",
    ports: {},
    timings: {},
  };
  const items = [
    summarizeSandbox(sandbox),
    summarizeVolume({ ...common, name: "data", size_bytes: 1 }, "a"),
  ].map((item) => readInventoryFact(toInventoryFact(item), "a"));
  const owner = { client: "docker" };
  expect(items).toMatchObject([{ owner, purpose: "image" }, { owner }]);
});
