/** E2B's routes for events and webhooks, with two projects on two real daemons. */
import { createHash } from "node:crypto";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Call } from "../support/customers.ts";
import type { Row } from "../support/daemon.ts";
import { startReceiver, type Receiver } from "../support/webhook-receiver.ts";
import { other, own, useTwoProjects } from "./setup/two-projects.ts";

const TYPES = ["created", "updated", "checkpointed", "paused", "resumed", "killed"].map(
  (name) => `sandbox.lifecycle.${name}`,
);
let receiver: Receiver;

const list = async (call: Call, path: string) =>
  (await call(0, "GET", `/e2b/events/${path}`)).body as unknown as Row[];

useTwoProjects();

beforeAll(async () => {
  receiver = await startReceiver();
});
afterAll(() => receiver.close());

it("a webhook and the list get each event of a sandbox's life, and only its project sees them", async () => {
  const settings = { name: "My hook", url: `${receiver.url}/in`, events: TYPES };
  const made = await own(0, "POST", "/e2b/events/webhooks", { ...settings, signatureSecret: "s3" });
  const hook = made.body;
  expect(made).toEqual({
    status: 201,
    body: {
      ...settings,
      id: hook["id"],
      createdAt: hook["createdAt"],
      teamId: "own",
      enabled: true,
    },
  });
  const path = `/e2b/events/webhooks/${String(hook["id"])}`;
  await expect.poll(async () => (await own(1, "GET", path)).body).toEqual(hook);
  const start = { template_id: "web", node: "b", timeout_s: 600, labels: { user: "u1" } };
  const id = String((await own(0, "POST", "/v1/sandboxes", start)).body["sandbox_id"]);
  await other(0, "POST", "/v1/sandboxes", start);
  await own(0, "POST", `/e2b/sandboxes/${id}/timeout`, { timeout: 900 });
  await own(0, "POST", `/e2b/sandboxes/${id}/snapshots`, {});
  await own(0, "POST", `/e2b/sandboxes/${id}/pause`, {});
  await own(0, "POST", `/v1/sandboxes/${id}/resume`, {});
  await own(0, "DELETE", `/e2b/sandboxes/${id}`);

  const events = await list(own, "sandboxes?orderAsc=true");
  expect(events.map(({ type }) => type)).toEqual(TYPES);
  expect(events.at(-1)).toMatchObject({
    sandboxId: id,
    sandboxTeamId: "own",
    eventData: { sandbox_metadata: { user: "u1" }, kill_reason: "request" },
  });
  expect(await list(own, `sandboxes/${id}?offset=1&limit=2`)).toEqual([events[4], events[3]]);
  expect(await list(other, `sandboxes/${id}`)).toEqual([]);

  const received = () => [...new Set(receiver.requests.map(({ event }) => event.type))].sort();
  await expect.poll(received).toEqual(TYPES.toSorted());
  for (const { headers, body } of receiver.requests) {
    expect(JSON.parse(body)).toMatchObject({ sandbox_id: id });
    const signature = createHash("sha256").update(`s3${body}`).digest("base64").slice(0, -1);
    expect(headers).toMatchObject({ "e2b-signature": signature, "e2b-webhook-id": hook["id"] });
  }

  // Only its project sees, changes and deletes a webhook.
  expect(await list(other, "webhooks")).toEqual([]);
  expect(await other(0, "DELETE", path)).toMatchObject({ status: 404 });
  expect((await own(0, "PATCH", path, { enabled: false })).body).toEqual({
    ...hook,
    enabled: false,
  });
  expect((await own(0, "GET", `/v1/webhooks/${String(hook["id"])}`)).body["events"]).toEqual([]);
  expect(await own(0, "DELETE", path)).toMatchObject({ status: 200 });
  expect(await list(own, "webhooks")).toEqual([]);
});
