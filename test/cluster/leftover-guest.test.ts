/** A daemon finds the guests of its previous run by their folders, so those must outlast a `gc`. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { gatedDriver, referenceDriver } from "../support/exec-driver.ts";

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
  const [requester, node] = [cluster.nodes[0]!, cluster.nodes[1]!];
  await writeFile(gate, "");
  await node.kill();
  await mkdir(join(node.dataDir, "templates/tpl-gone.g1.new/instance"), { recursive: true });

  const started = node.start();
  await expect.poll(() => node.names("templates/tpl-gone.g1.new")).toContain("call.json");
  const gc = async () => (await requester.request("POST", "/v1/gc", { dry_run: false })).body;
  await expect.poll(gc).toMatchObject({ unanswered: [] });
  expect(await node.names("templates")).toEqual(["tpl-gone.g1.new"]);
  await rm(gate);
  await started;
  expect(await node.names("templates")).toEqual([]);
});

it("a leftover guest is stopped later if the driver fails at the start", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-leftover-"));
  const [broken, driver] = [join(dir, "broken"), join(dir, "failing")];
  const script = `[ "$1" = stop ] && [ -e '${broken}' ] && exit 1; exec '${await referenceDriver(dir)}' "$@"`;
  await writeFile(driver, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const cluster = await TestCluster.make(1, ["--driver", "exec", "--exec-driver", driver]);
  onTestFinished(async () => {
    await cluster.remove();
    await rm(dir, { recursive: true, force: true });
  });
  const node = cluster.nodes[0]!;
  await node.kill();
  await mkdir(join(node.dataDir, "templates/tpl-gone.g1.new/instance"), { recursive: true });
  await writeFile(broken, "");
  await node.start();
  expect(await node.names("templates")).toEqual(["tpl-gone.g1.new"]);
  await rm(broken);
  await expect.poll(() => node.names("templates")).toEqual([]);
});
