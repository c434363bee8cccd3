/** A node with tracing in one cluster with b0686d1, which has no tracing. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { assembleOciLayout } from "../../../scripts/lib/oci-layout.mjs";
import { buildReleased } from "../../../scripts/lib/released.mjs";
import { Collector } from "../../support/collector.ts";
import { TestDaemon, waitFor } from "../../support/daemon.ts";

it("a released member keeps the trace of a job, whichever node gets the request or leads", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-traces-"));
  const collector = await Collector.start();
  const flags = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--node-id"];
  const old = await TestDaemon.make("rootfs", [...flags, "old"], {
    main: await buildReleased("b0686d1"),
  });
  const traced = await TestDaemon.make("rootfs", [...flags, "new"], { env: collector.env });
  onTestFinished(async () => {
    await Promise.all([old.remove(), traced.remove(), rm(dir, { recursive: true })]);
    collector.stop();
  });
  await Promise.all([old.start(), traced.start()]);
  const { body } = await old.request("POST", "/v1/cluster/join-tokens", {});
  await traced.request("POST", "/v1/cluster/join", { token: body["token"] });
  for (const node of [old, traced]) {
    await waitFor("both nodes", async () => {
      const facts = await node.items("/v1/nodes").catch(() => []);
      return facts.filter((fact) => fact["healthy"] === true).length === 2;
    });
  }
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("data") }];
  await assembleOciLayout(dir, { layers: [{ entries }], tag: "demo" });
  const request = { source_image_ref: `oci:${dir}:demo`, writable_layer_size: "64Mi" };

  for (const entry of [old, traced]) {
    // The leader follows from the template's random id.
    for (const leaders = new Set(); leaders.size < 2;) {
      const job = await old.ended((await entry.submit(request)).job_id);
      expect(job).toMatchObject({ status: "READY", ready_node_count: 2 });
      const leader = job["worked_by"];
      leaders.add(leader);
      if (entry === traced || leader === "new") await collector.span(job["trace_id"], "replica");
      if (leader === "new") await collector.span(job["trace_id"], "job CREATE");
    }
  }
  expect(await old.items("/v1/cluster/refused")).toEqual([]);
});
