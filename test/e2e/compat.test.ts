/** An upgrade of the guest files on one node. `compat-matrix.test.ts` has a cluster. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { TestGuestDir } from "../support/guest-versions.ts";

it("a new guest image makes a template stale, as the preview says, until it is taken back", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-compat-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const guest = new TestGuestDir(dir);
  const installed = guest.versions;
  const { daemon, templateId } = await startWebDaemon([
    "--guest-dir",
    guest.dir,
    "--resnapshot-interval",
    "0s",
  ]);
  onTestFinished(() => daemon.remove());
  const rescan = () => daemon.request("POST", "/v1/compat/rescan", { all_nodes: true });
  const run = () => daemon.request("POST", "/v1/sandboxes", { template_id: templateId });

  expect(await daemon.get("/v1/compat/preview?guest_image=1.99.0")).toMatchObject({
    templates: [],
  });
  expect(await daemon.get("/v1/compat/preview?guest_image=9.0")).toMatchObject({
    templates: [{ template_id: templateId, nodes: ["a"], is_unusable: true }],
  });

  guest.set({ guest_image_version: "9.0" });
  expect(await rescan()).toMatchObject({ status: 200, body: { nodes: [{ stale: 1 }] } });
  for (const command of [["list"], ["info", templateId]])
    expect((await daemon.cli(["tpl", ...command])).stdout).toContain("STALE");
  expect((await daemon.cli(["why", "template", templateId])).stdout).toContain("status: STALE");
  expect(await daemon.request("POST", "/v1/resolve", { template_id: templateId })).toMatchObject({
    status: 409,
    body: { code: "template_stale_needs_redo" },
  });
  expect((await daemon.cli(["compat", "matrix"])).stdout).toContain("stale_replicas: 1\n");

  guest.set(installed);
  expect(await rescan()).toMatchObject({ status: 200, body: { nodes: [{ stale: 0 }] } });
  expect(await run()).toMatchObject({ status: 201 });
});
