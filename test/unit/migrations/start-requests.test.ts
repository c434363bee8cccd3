import { expect, test } from "vitest";
import { RECORD_LEVEL, type RunSandboxRequest } from "../../../src/domain/index.ts";
import { withServedLabel } from "../../../src/migrations/sandboxes/served-label.ts";
import { upgradeStartRequest } from "../../../src/migrations/sandboxes/start-requests.ts";

const template_id = "tpl-1";
const labels = { "templatecenter.docker": "" };
const client_data = JSON.stringify({
  config: { Image: "box", HostConfig: { NetworkMode: "backend" } },
  entrypointLength: 0,
});

const upgrade = (fields: Partial<RunSandboxRequest>) =>
  upgradeStartRequest({ find: async () => undefined }, { template_id, ...fields }, undefined);

test("a container of 0.3.0's docker-api is refused", async () => {
  await expect(upgrade({ labels, client_data })).rejects.toMatchObject({
    code: "invalid_request",
    message: expect.stringContaining("upgrade the client"),
  });
});

test.each([
  ["a container of a later docker-api", { owner: { client: "docker" }, labels, client_data }],
  ["a user's label for docker", { labels }],
  ["a user's owner label", { labels: { "templatecenter.owner": "docker" } }],
  ["that label with a user's text", { labels, client_data: "notes" }],
  ["that label with a user's JSON", { labels, client_data: '{"config":{}}' }],
  ["docker's data without an owner", { client_data }],
])("%s starts as requested", async (_title, fields) => {
  expect(await upgrade(fields)).toEqual({ template_id, ...fields });
});

test("a folder whose files are in the volume above it cannot be mounted", async () => {
  const mounts = [{ name: `sb-${"a".repeat(24)}-volume-0`, path: "/o/in" }];
  await expect(upgrade({ mounts })).rejects.toThrow("keeps /o/in in the named volume");
});

test("served volumes travel in a label only while a member runs 0.5.0", async () => {
  const served_volumes = ["source", "cache"];
  const request = { template_id, served_volumes };
  const upgraded = { node_id: "a", record_level: RECORD_LEVEL };
  expect(withServedLabel(request, () => [upgraded])).toEqual(request);
  const sent = withServedLabel(request, () => [upgraded, { node_id: "b", record_level: 4 }]);
  expect(sent.labels).toEqual({ "templatecenter.docker.shares": "source,cache" });
  expect(await upgrade({ labels: sent.labels })).toMatchObject({ served_volumes });
});
