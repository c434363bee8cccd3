/** A daemon finds the guests of its previous run by their folders, so those must outlast a `gc`. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { processesBelow } from "../support/daemon.ts";
import { gatedDriver } from "../support/exec-driver.ts";
import { tinyTemplate } from "../support/webhook-receiver.ts";

it("a member's gc leaves a starting node the folder of a guest that it has to stop", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-leftover-"));
  const gate = join(dir, "gate");
  const driver = ["--driver", "exec", "--exec-driver", await gatedDriver(dir, gate, "stop")];
  const cluster = await TestCluster.make(2, [...driver, "--orphan-grace", "0s"]);
  onTestFinished(async () => {
    await rm(gate, { force: true });
    await cluster.remove();
    await rm(dir, { recursive: true, force: true });
  });
  const [asker, node] = [cluster.nodes[0]!, cluster.nodes[1]!];
  await writeFile(gate, "");
  await asker.submit({ ...(await tinyTemplate(dir)), distribution_scope: [TestCluster.nodeId(1)] });
  await expect.poll(() => processesBelow(node.dataDir)).toHaveLength(1);
  const [guest] = await processesBelow(node.dataDir);
  await node.kill();

  const started = node.start();
  const gc = async () => (await asker.ask("POST", "/v1/gc", { dry_run: false })).body;
  await expect.poll(gc).toMatchObject({ unanswered: [] });
  expect(await node.names("templates")).toEqual([expect.stringMatching(/\.new$/)]);
  await rm(gate);
  await started;
  expect(await processesBelow(node.dataDir)).not.toContain(guest);
});
