/** Two of three nodes leave at once with `cluster leave --move`, and the cluster loses nothing. */
import { createHash } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { UsageRow } from "../../src/domain/index.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { startReceiver } from "../support/webhook-receiver.ts";
import {
  awaitMembers,
  leave,
  leaveAndDie,
  locateSandboxes,
  run,
  send,
  startCluster,
  withCpus,
} from "./scale-down-cluster.ts";

it("gives everything that two leaving nodes have to the third", async () => {
  const { nodes, makeTemplate } = await startCluster(["a", "b", "c"]);
  const [a, b, c] = nodes;
  const receiver = await startReceiver();
  onTestFinished(() => receiver.close());
  receiver.respond = () => 503;
  await Promise.all([
    makeTemplate("web"),
    makeTemplate("limited", { distribution_scope: ["b", "c"] }),
    makeTemplate("large", { distribution_scope: ["c"], ...withCpus(9) }),
    send(a, "POST", "/v1/webhooks", { name: "ci", url: receiver.url, events: ["sandbox.*"] }),
    send(b, "POST", "/v1/secrets", { name: "key", value: "text", hosts: ["api.example.com"] }),
  ]);
  await waitFor("the webhook on c", async () => (await c.items("/v1/webhooks")).length === 1);
  const [gone] = await Promise.all([
    run(c, "gone", { template_id: "large" }),
    run(b, "running"),
    run(c, "paused", { durable: true }),
    run(c, "of-limited", { template_id: "limited" }),
  ]);
  await send(c, "POST", "/v1/sandboxes/paused/pause", {});
  const { snapshot_id } = await send(c, "POST", "/v1/sandboxes/gone/snapshots", {});
  await send(c, "DELETE", "/v1/sandboxes/gone");
  const upload = `/v1/uploads/${createHash("sha256").update("context").digest("hex")}`;
  expect((await b.fetch(b.url, upload, { method: "PUT", body: "context" })).status).toBe(201);
  await rm(join(a.dataDir, "secret-keys"), { recursive: true });
  // Only the deleted sandbox had more than one processor.
  const readUsageOfGone = async () => {
    const [row] = (await a.items("/v1/usage")) as UsageRow[];
    return (row?.cpu_seconds ?? 0) - (row?.sandbox_seconds ?? 0);
  };
  const used = await readUsageOfGone();
  expect(used).toBeGreaterThan(0.05);

  await Promise.all([leaveAndDie(b), leaveAndDie(c)]);

  await awaitMembers(a, ["a"]);
  expect(await locateSandboxes(a)).toEqual({
    running: "RUNNING on a",
    paused: "PAUSED on a",
    "of-limited": "RUNNING on a",
  });
  expect(await readUsageOfGone()).toBeCloseTo(used, 1);
  expect(await a.names("secret-keys")).toHaveLength(1);
  expect(await a.items("/v1/uploads")).toMatchObject([{ nodes: ["a"], size_bytes: 7 }]);
  for (const template_id of [snapshot_id, "limited", "large"])
    await send(a, "POST", "/v1/sandboxes", { template_id });
  const goneId = String(gone["sandbox_id"]);
  const past = (await a.get(`/e2b/events/sandboxes/${goneId}`)) as unknown as Row[];
  expect(past.map(({ type }) => type)).toContain("sandbox.lifecycle.killed");
  receiver.respond = () => 200;
  await send(a, "POST", "/v1/webhooks/ci/retry");
  expect(await receiver.until(goneId, "sandbox.deleted")).toEqual([
    "sandbox.started",
    "sandbox.deleted",
  ]);

  await b.start();
  expect(await leave(b)).toMatchObject({ code: 0, stdout: expect.stringContaining("no cluster") });
  const last = await leave(a);
  expect(last).toMatchObject({ code: 4, stderr: expect.stringContaining("a is the last member") });
  expect(await a.get("/v1/nodes/a")).toMatchObject({ drained: false });
});
