/** A build can fail after some of its replicas have become ready. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { assembleOciLayout } from "../support/oci-image.ts";

it("a cancelled build leaves no ready replica and no artifact, and can be redone", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-failed-"));
  const [gate, driver] = [join(dir, "gate"), join(dir, "driver")];
  // Only the first guest boots while the gate exists.
  const script = [
    "#!/bin/sh",
    `while [ "$1" = boot ] && [ -e '${gate}' ] && ! mkdir '${dir}/first' 2>/dev/null; do sleep 0.05; done`,
    `exec '${await referenceDriver(dir)}' "$@"`,
  ];
  await writeFile(driver, script.join("\n"), { mode: 0o755 });
  const cluster = await TestCluster.make(2, ["--driver", "exec", "--exec-driver", driver]);
  onTestFinished(async () => {
    await rm(gate, { force: true });
    await cluster.remove();
    await rm(dir, { recursive: true, force: true });
  });
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("data") }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  await writeFile(gate, "");
  const node = cluster.node(0);
  const { body } = await node.request("POST", "/v1/templates/from-image", {
    source_image_ref: `oci:${dir}/image:demo`,
    writable_layer_size: "16Mi",
    container_overrides: { resources: { mem: "64Mi" } },
  });
  const [job, template] = [String(body["job_id"]), `/v1/templates/${String(body["template_id"])}`];
  const statuses = async () =>
    (await node.items(`${template}/replicas`)).map((one) => one["status"]);
  await expect.poll(statuses).toContain("READY");

  await node.request("POST", `/v1/jobs/${job}/cancel`);
  expect(await node.ended(job)).toMatchObject({ error_code: "job_cancelled" });
  await expect.poll(statuses).not.toContain("READY");
  await expect.poll(() => node.items("/v1/artifacts")).toEqual([]);
  for (const one of cluster.nodes) await expect.poll(() => one.names("templates")).toEqual([]);

  await rm(gate);
  const redo = await node.request("POST", `${template}/redo`, {});
  const redone = await node.ended(String(redo.body["job_id"]));
  expect(redone).toMatchObject({ status: "READY", ready_node_count: 2 });
});
