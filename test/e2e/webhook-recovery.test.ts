/** Webhooks whose receiver keeps failing, or whose daemon is restored from a backup. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { createSecret, verify } from "../support/webhook-receiver.ts";
import {
  all,
  another,
  base,
  daemon,
  dir,
  info,
  must,
  P2P,
  readText,
  secret,
  useWebhookNode,
} from "./setup/webhook-node.ts";

useWebhookNode();

// A backup must also keep the previous secret, which still signs after an update.
beforeAll(async () => {
  const file = join(dir, "secret");
  await writeFile(file, createSecret(1));
  const updated = await daemon.cli(["webhook", "update", "all", "--secret-file", file]);
  expect(updated).toMatchObject({ code: 0 });
});

describe("a webhook", () => {
  it("drops an event after its attempts, and says so", async () => {
    const broken = await another("broken", { attempts: 2 });
    broken.respond = () => 500;
    await must("PUT", `/v1/templates/${base}/labels`, { labels: { lost: "yes" } });
    await waitFor("the drop", async () => (await info("broken")).dropped === 1);
    const { stdout } = await daemon.cli(["webhook", "info", "broken"]);
    expect(stdout).toMatch(/template.updated .* 2 +DROPPED +the receiver responded with 500/);
    expect(await readText("/metrics")).toContain(
      'dropped_total{webhook="broken",reason="attempts"} 1',
    );
    expect(await daemon.cli(["webhook", "test", "broken"])).toMatchObject({
      code: 1,
      stderr: "error: the test event was not delivered: the receiver responded with 500\n",
    });
  });

  it("comes back from a backup, with its secret", async () => {
    const file = join(dir, "backup.tar");
    await expect.poll(() => info("all")).toMatchObject({ pending: 0 });
    expect(await daemon.cli(["backup", file])).toMatchObject({ code: 0 });
    const fresh = await TestDaemon.make("rootfs", P2P);
    onTestFinished(() => fresh.remove());
    await fresh.start();
    all.requests.length = 0;
    const { stderr } = await fresh.cli(["restore", file]);
    expect(stderr).toContain(
      `the webhook all is restored: this cluster sends events to ${all.url}`,
    );
    expect(await all.until(base, "template.build_succeeded")).toEqual([
      "template.updated",
      "template.ready",
      "template.build_succeeded",
    ]);
    for (const sent of all.requests) expect(verify(secret, sent)).toEqual(sent.event);
  });
});
