/** A member that waits for KVM gets no sandbox, whether it is started, moved or taken over. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { runShell } from "../support/guest-shell.ts";
import { startWithoutKvm } from "../support/host.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";

it("leaves sandboxes to the other nodes, and still forwards their requests", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-kvm-wait-"));
  const [a, b, c] = await startWebCluster();
  onTestFinished(async () => {
    for (const node of [a, b, c]) await node.remove();
    await rm(dir, { recursive: true });
  });
  await cli(a, "tpl redo web --node b --node c --wait");
  await c.stop();
  await startWithoutKvm(c, dir);
  const waiting = { healthy: true, guest_support: { waits_for_kvm: true } };
  for (const node of [a, b])
    await expect.poll(() => node.get("/v1/nodes/c")).toMatchObject(waiting);
  await expect.poll(() => c.get("/v1/nodes/a")).toMatchObject({ healthy: true });

  const { body } = await c.request("POST", "/v1/sandboxes", { template_id: "web" });
  expect(body).toMatchObject({ node_id: expect.stringMatching(/^[ab]$/) });
  await cli(a, "sandbox run web --id work --durable");
  await runShell(c, "work", "echo memory > /dev/shm/note");
  expect((await a.cli(["sandbox", "move", "work", "c"])).stderr).toContain("node c waits for KVM");

  await cli(a, "sandbox pause work");
  await a.kill();
  await expect
    .poll(() => c.request("POST", "/v1/sandboxes/work/resume", {}), { interval: 1_000 })
    .toMatchObject({ status: 200 });
  expect(await c.get("/v1/sandboxes/work")).toMatchObject({ node_id: "b" });
  expect(await runShell(c, "work", "cat /dev/shm/note")).toBe("memory\n");
});
