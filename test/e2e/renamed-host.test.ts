/** A node without a cluster that starts under another name, as in a new container. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";

it("says why its templates start no sandboxes yet", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-renamed-"));
  const make = (name: string) =>
    TestDaemon.make("rootfs", ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"], {
      dataDir: join(dir, "data"),
    });
  const [before, after] = [await make("before"), await make("after")];
  onTestFinished(async () => {
    await Promise.all([before.remove(), after.remove()]);
    await rm(dir, { recursive: true, force: true });
  });
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("x") }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  await before.start();
  const build = async (more: Row) => {
    const image = {
      source_image_ref: `oci:${join(dir, "image")}:demo`,
      writable_layer_size: "64Mi",
    };
    const { job_id } = await before.submit({ ...image, ...more });
    expect(await before.ended(job_id)).toMatchObject({ status: "READY" });
  };
  await build({ display_name: "web" });
  await build({ display_name: "limited", distribution_scope: ["before"] });
  await before.stop();

  await after.start();
  const start = (template_id: string) => after.request("POST", "/v1/sandboxes", { template_id });
  const refusals = new Set<unknown>();
  await waitFor("the template", async () => {
    const { status, body } = await start("web");
    if (status !== 201) refusals.add(body["detail"]);
    return status === 201;
  });
  for (const detail of refusals) expect(detail).toContain("its templates are booting again");
  await after.says("this node was renamed from before to after: its templates are booting again");
  expect((await start("limited")).body["detail"]).toContain("the template is limited to before");

  expect(await after.cli(["tpl", "redo", "limited", "--node", "after"])).toMatchObject({ code: 0 });
  await waitFor("the redo", async () => (await start("limited")).status === 201);
});
